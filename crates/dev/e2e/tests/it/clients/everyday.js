// Everyday calls of programs that use dockerode. Prints `ok` at the end.
'use strict';
const assert = require('node:assert');
const Docker = require('dockerode');

const docker = new Docker({ socketPath: process.argv[2] });

/** Reads a stream to its end. */
function text(stream) {
  return new Promise((resolve, reject) => {
    const parts = [];
    stream.on('data', (part) => parts.push(part));
    stream.on('end', () => resolve(Buffer.concat(parts).toString()));
    stream.on('error', reject);
  });
}

/** Separates the output of a process without a terminal. */
async function output(stream) {
  const { PassThrough } = require('node:stream');
  const [out, err] = [new PassThrough(), new PassThrough()];
  docker.modem.demuxStream(stream, out, err);
  stream.on('end', () => { out.end(); err.end(); });
  return Promise.all([text(out), text(err)]);
}

async function main() {
  assert.strictEqual((await docker.ping()).toString(), 'OK');

  // A named container with published ports, limits, labels and a volume.
  const volume = await docker.createVolume({ Name: 'js-data', Labels: { app: 'js' } });
  const network = await docker.createNetwork({ Name: 'js-net', CheckDuplicate: true });
  const container = await docker.createContainer({
    name: 'js-web',
    Image: 'busybox:latest',
    Cmd: ['sh', '-c', 'echo started; exec httpd -f -p 80 -h /data'],
    Labels: { app: 'js' },
    ExposedPorts: { '80/tcp': {} },
    HostConfig: {
      Binds: ['js-data:/data'],
      Memory: 64 * 1024 * 1024,
      NetworkMode: 'js-net',
      PortBindings: { '80/tcp': [{ HostPort: '' }] },
      RestartPolicy: { Name: 'unless-stopped' },
    },
  });
  await container.start();
  const seen = await container.inspect();
  assert.strictEqual(seen.Name, '/js-web');
  assert.ok(Number(seen.NetworkSettings.Ports['80/tcp'][0].HostPort) > 0);
  await assert.rejects(docker.createContainer({ name: 'js-web', Image: 'busybox:latest' }), { statusCode: 409 });

  const found = await docker.listContainers({ filters: { label: ['app=js'] } });
  assert.deepStrictEqual(found.map((one) => one.Names[0]), ['/js-web']);

  // An exec whose streams use the hijacked connection, as Testcontainers and many tools do.
  const exec = await container.exec({ Cmd: ['sh', '-c', 'cat; echo problem >&2; exit 3'], AttachStdin: true, AttachStdout: true, AttachStderr: true });
  const stream = await exec.start({ hijack: true, stdin: true });
  const both = output(stream);
  stream.end('typed');
  assert.deepStrictEqual(await both, ['typed', 'problem\n']);
  assert.strictEqual((await exec.inspect()).ExitCode, 3);

  // Without a hijacked connection, the output is the response's body.
  const plain = await container.exec({ Cmd: ['echo', 'plain'], AttachStdout: true });
  assert.deepStrictEqual(await output(await plain.start({})), ['plain\n', '']);

  const logs = await container.logs({ stdout: true, stderr: true });
  assert.ok(logs.toString().includes('started'), logs.toString());
  const stats = await container.stats({ stream: false });
  assert.ok(stats.memory_stats.usage > 0);

  const archive = await container.getArchive({ path: '/etc/hostname' });
  assert.ok((await text(archive)).length > 512);

  // Run to the end, with the output in a stream.
  const { PassThrough } = require('node:stream');
  const out = new PassThrough();
  const printed = text(out);
  const [result, once] = await docker.run('busybox:latest', ['sh', '-c', 'echo once; exit 4'], out, { Tty: true });
  out.end();
  assert.strictEqual(result.StatusCode, 4);
  assert.strictEqual((await printed).trim(), 'once');
  await once.remove();

  await assert.rejects(docker.getContainer('nothing').inspect(), { statusCode: 404 });
  await container.stop({ t: 0 });
  await container.remove({ v: true });
  await network.remove();
  await volume.remove();
  console.log('ok');
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
