// The calls of the Docker executor of GitLab's runner since 18.8, for jobs with a service: gitlab.js SOCKET IMAGE. Prints `ok` at the end.
'use strict';
const assert = require('node:assert');
const { once } = require('node:events');
const http = require('node:http');
const { buffer } = require('node:stream/consumers');
const Docker = require('dockerode');
const { followed, run } = require('../panel');

const [socketPath, imageName] = process.argv.slice(2);
const docker = new Docker({ socketPath });

/** Returns the IDs of the job's image, which is pulled, and of the helper image, which is imported from an archive. */
async function images() {
  await assert.rejects(docker.getImage(imageName).inspect(), { statusCode: 404 });
  await followed(docker, await docker.pull(imageName));
  const source = await docker.createContainer({ Image: imageName });
  await followed(docker, await docker.importImage(await buffer(await source.export()), { repo: 'runner-helper', tag: '1' }));
  await source.remove();
  return Promise.all([imageName, 'runner-helper:1'].map(async (name) => (await docker.getImage(name).inspect()).Id));
}

/** Runs one stage: the container is started again, and its shell reads the script. Returns exit code and output. */
async function stage(container, script) {
  // The attach of dockerode has a body, unlike that of the runner.
  const path = `/containers/${container.id}/attach?stream=1&stdin=1&stdout=1&stderr=1`;
  const request = http.request({ socketPath, path, method: 'POST', headers: { Connection: 'Upgrade', Upgrade: 'tcp' } });
  const [, stream] = await once(request.end(), 'upgrade');
  const parts = [];
  const trace = { write: (part) => parts.push(part) };
  docker.modem.demuxStream(stream, trace, trace);
  const ended = once(stream, 'end');
  await container.start();
  stream.end(script);
  await ended;
  const { StatusCode } = await container.wait({ condition: 'not-running' });
  return [StatusCode, Buffer.concat(parts).toString()];
}

/** Creates a volume, and sets its permissions in a container that mounts nothing else. Returns its entry for `Binds`. */
async function volume(prefix, dir, helper, Labels) {
  const Name = `${prefix}-cache-${dir}`;
  await docker.createVolume({ Name, Labels });
  const bind = `${Name}:/${dir}`;
  const chmod = await docker.createContainer({ Image: helper, Cmd: ['chmod', '777', `/${dir}`], Labels, HostConfig: { Binds: [bind] } });
  await chmod.start();
  assert.strictEqual((await chmod.wait({ condition: 'not-running' })).StatusCode, 0);
  await chmod.remove({ force: true });
  return bind;
}

/** Waits for the port of a service. This container has none of the job's volumes, so it can run on any node. */
async function waitFor(service, address, helper, Labels, NetworkMode) {
  const name = service.id.slice(0, 12);
  const Cmd = ['sh', '-c', 'for i in $(seq 60); do nc -w 1 $WAIT_FOR_SERVICE_TCP_ADDR 80 </dev/null && exit; sleep 0.5; done; exit 1'];
  const HostConfig = { ExtraHosts: NetworkMode ? [] : [`${name}:${address}`], NetworkMode, RestartPolicy: { Name: 'no' } };
  const waiter = await docker.createContainer({ Image: helper, Cmd, Env: [`WAIT_FOR_SERVICE_TCP_ADDR=${name}`], Labels, HostConfig });
  await waiter.start();
  assert.strictEqual((await waiter.wait({ condition: 'not-running' })).StatusCode, 0);
  await waiter.remove({ force: true, v: true });
}

/** Runs a job. Its containers reach the service at its address on the default network or, with FF_NETWORK_PER_BUILD, through their own network. */
async function job(slot, [image, helper], hasNetwork) {
  const prefix = `runner-project-1-concurrent-${slot}`;
  const Labels = { 'com.gitlab.gitlab-runner.managed': 'true', 'com.gitlab.gitlab-runner.job.id': `${slot}` };
  const network = hasNetwork && (await docker.createNetwork({ Name: prefix, Labels }));
  const Binds = [await volume(prefix, 'cache', helper, Labels), await volume(prefix, 'builds', helper, Labels)];
  const create = async (kind, config, ExtraHosts) => {
    const name = `${prefix}-${kind}`;
    await assert.rejects(docker.getContainer(name).remove({ force: true, v: true }), { statusCode: 404 });
    const HostConfig = { Binds, ExtraHosts, NetworkMode: network ? prefix : '', RestartPolicy: { Name: 'no' }, LogConfig: { Type: 'json-file' } };
    const EndpointsConfig = network ? { [prefix]: { Aliases: [kind] } } : { default: {} };
    return docker.createContainer({ name, Labels, HostConfig, NetworkingConfig: { EndpointsConfig }, ...config });
  };
  const service = await create('web', { Image: image, Cmd: ['httpd', '-f', '-h', '/builds'] });
  await service.start();
  const { IPAddress } = (await service.inspect()).NetworkSettings.Networks[network ? prefix : 'bridge'];
  await waitFor(service, IPAddress, helper, Labels, network ? prefix : '');
  const hosts = network ? [] : [`web:${IPAddress}`];
  const shell = { Cmd: ['sh'], AttachStdin: true, AttachStdout: true, AttachStderr: true, OpenStdin: true, StdinOnce: true };
  const predefined = await create('predefined', { Image: helper, ...shell }, hosts);
  const build = await create('build', { Image: image, ...shell }, hosts);

  assert.deepStrictEqual(await stage(predefined, `echo source ${slot} > /builds/index.html`), [0, '']);
  const download = 'for i in $(seq 600); do wget -qO /cache/result http://web 2>/dev/null && exit; sleep 0.1; done; exit 1';
  assert.deepStrictEqual(await stage(build, download), [0, '']);
  assert.deepStrictEqual(await stage(build, 'echo failed >&2; exit 7'), [7, 'failed\n']);
  assert.deepStrictEqual(await stage(predefined, 'cat /cache/result'), [0, `source ${slot}\n`]);

  if (network) {
    assert.ok((await docker.listNetworks()).some((one) => one.Id === network.id));
    assert.ok(service.id in (await network.inspect()).Containers);
    await network.disconnect({ Container: service.id, Force: true });
  }
  await service.kill();
  await Promise.all([service, predefined, build].map((container) => container.remove({ force: true, v: true })));
  await docker.getVolume(`${prefix}-cache-builds`).remove({ force: true });
  if (network) await network.remove();
}

run(async () => {
  assert.strictEqual((await docker.info()).OSType, 'linux');
  const ids = await images();
  await Promise.all([0, 1, 2, 3].map((slot) => job(slot, ids, slot % 2 === 1)));
  // This job finds the cache of an earlier one, and needs a new volume beside it.
  await job(2, ids, false);
});
