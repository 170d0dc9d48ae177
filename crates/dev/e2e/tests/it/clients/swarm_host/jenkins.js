// The calls of Jenkins' Docker plugin with its attach connector: jenkins.js SOCKET NANO_CPUS.
//
// The input has lines `start NAME` and `finish NAME`. The output has a line `NAME: STATE` for each change of an agent.
'use strict';
const assert = require('node:assert');
const { execFileSync } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const net = require('node:net');
const os = require('node:os');
const readline = require('node:readline');
const Docker = require('dockerode');
const { run, until } = require('../panel');

const [socketPath, nanoCpus] = process.argv.slice(2);
const docker = new Docker({ socketPath });
const LABEL = 'com.nirima.jenkins.plugins.docker.JenkinsId';
const channels = new Map();

// A script takes the place of the agent's jar file.
fs.writeFileSync(`${os.tmpdir()}/agent`, 'echo online; grep -q finish && echo built');
const archive = execFileSync('tar', ['-cC', os.tmpdir(), 'agent']);

/** Starts the agent's process. The plugin writes this request itself: its lines end without CR, and one more follows the body. */
async function connect(container) {
  const exec = await container.exec({ Cmd: ['sh', '/tmp/agent'], AttachStdin: true, AttachStdout: true, AttachStderr: true, Tty: false });
  const { ApiVersion } = await docker.version();
  const body = JSON.stringify({ Detach: false, Tty: false });
  const headers = `Host: docker.sock\nContent-Type: application/json\nUpgrade: tcp\nConnection: Upgrade\nContent-Length: ${body.length}`;
  const channel = net.connect(socketPath);
  channel.write(`POST /v${ApiVersion}/exec/${exec.id}/start HTTP/1.1\n${headers}\n\n${body}\n`);
  return channel;
}

/** Creates an agent, runs one build on it, and removes it. */
async function agent(name) {
  await docker.getImage('busybox').inspect();
  const HostConfig = { NanoCpus: Number(nanoCpus), Privileged: false, PublishAllPorts: false };
  const container = await docker.createContainer({ name, Image: 'busybox', Cmd: ['/bin/sh'], Tty: true, Labels: { [LABEL]: 'test' }, HostConfig });
  await container.putArchive(archive, { path: '/tmp' });
  await container.start();
  assert.ok((await container.inspect()).State.Running);
  assert.ok((await docker.listContainers({ filters: { label: [`${LABEL}=test`] } })).some((one) => one.Id === container.id));

  const channel = await connect(container);
  channels.set(name, channel);
  let received = '';
  channel.on('data', (part) => (received += part));
  const closed = once(channel, 'close');
  await until('the agent', () => received.includes('online'));
  assert.match(received, /^HTTP\/1.1 101 /);
  console.log(`${name}: online`);
  await closed;
  console.log(`${name}: ${received.includes('built') ? 'built' : 'channel closed'}`);

  const unlessGone = (error) => assert.strictEqual(error.statusCode, 404, error.message);
  await container.stop({ t: 0 }).catch(unlessGone);
  await container.remove({ v: true }).catch(unlessGone);
  console.log(`${name}: removed`);
}

run(async () => {
  const agents = [];
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [verb, name] = line.split(' ');
    if (verb === 'start') agents.push(agent(name));
    else channels.get(name).write('finish\n');
  }
  await Promise.all(agents);
});
