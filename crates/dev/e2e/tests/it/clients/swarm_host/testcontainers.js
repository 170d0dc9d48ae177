// A test suite that uses Testcontainers. Prints the address of its database and `ready`, and then waits to be killed.
'use strict';
const assert = require('node:assert');
const { text } = require('node:stream/consumers');
const Docker = require('dockerode');
const { PostgreSqlContainer } = require('@testcontainers/postgresql');
const { GenericContainer, Network, Wait, getContainerRuntimeClient } = require('testcontainers');
const { run } = require('../panel');

run(async () => {
  // If this call fails, the library looks for other daemons of the machine. The test must not use them.
  await new Docker({ socketPath: process.argv[2] }).info();
  assert.strictEqual((await getContainerRuntimeClient()).info.containerRuntime.remoteSocketPath, process.argv[2]);

  const network = await new Network().start();
  const web = await new GenericContainer('busybox:latest')
    .withCommand(['sh', '-c', 'echo serving; exec httpd -f -h /www'])
    .withCopyContentToContainer([{ content: 'copied', target: '/www/index.html' }])
    .withNetwork(network)
    .withNetworkAliases('web')
    .withExposedPorts(80)
    .withWaitStrategy(Wait.forAll([Wait.forLogMessage('serving'), Wait.forHttp('/', 80)]))
    .start();
  assert.match(await text(await web.copyArchiveFromContainer('/www/index.html')), /copied/);
  await web.restart();
  assert.strictEqual(await (await fetch(`http://${web.getHost()}:${web.getMappedPort(80)}`)).text(), 'copied');

  const database = await new PostgreSqlContainer('postgres:1').withUsername('nobody').withDatabase('postgres').withNetwork(network).start();
  const { output, exitCode } = await database.exec(['wget', '-qO-', 'http://web']);
  assert.deepStrictEqual([output, exitCode], ['copied', 0]);

  const once = await new GenericContainer('busybox:latest').withCommand(['true']).withWaitStrategy(Wait.forOneShotStartup()).start();
  await once.stop();

  console.log(`Database: ${database.getHost()}:${database.getPort()}\nready`);
  await text(process.stdin);
});
