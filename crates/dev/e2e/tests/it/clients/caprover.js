// The calls that CapRover makes, in the form in which it makes them. Arguments: the socket, the address of the host, and that of a
// registry. Prints `ok` at the end.
'use strict';
const assert = require('node:assert');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const Docker = require('dockerode');
const { container, followed, output, run, until } = require('./panel.js');

const [socketPath, address, registry] = process.argv.slice(2);
const docker = new Docker({ socketPath, version: 'v1.44' });

/** Sends back what inspect has returned, with changes and some fields that do not belong to a spec. */
async function update(name, change) {
  const data = await docker.getService(name).inspect();
  const spec = data.Spec;
  spec.version = parseInt(data.Version.Index);
  change(spec.TaskTemplate.ContainerSpec, spec);
  spec.TaskTemplate.ContainerSpec.Labels = { ...spec.TaskTemplate.ContainerSpec.Labels, randomLabelForceUpdate: String(Math.random()) };
  spec.authconfig = { username: '', password: '', serveraddress: 'docker.io/v1' };
  await docker.getService(name).update(spec);
}

run(async () => {
  const version = await docker.version();
  assert.ok(Number(version.ApiVersion.split('.')[1]) >= 44);
  const info = await docker.info();
  assert.ok(info.DriverStatus.some(([key, value]) => key === 'Backing Filesystem' && !['overlayfs', '<unknown>'].includes(value)), JSON.stringify(info.DriverStatus));

  await docker.swarmInit({ ListenAddr: '0.0.0.0:2377', AdvertiseAddr: `${address}:2377`, ForceNewCluster: false });
  const tokens = (await docker.swarmInspect()).JoinTokens;
  assert.ok(tokens.Worker.startsWith('SWMTKN-') && tokens.Manager.startsWith('SWMTKN-'));
  // The description of the host follows when its agent has connected.
  let node;
  await until('the description of the node', async () => {
    [node] = await docker.listNodes();
    return node.Description.Resources?.NanoCPUs > 0;
  });
  assert.ok(node.ManagerStatus.Leader && node.Description.Engine.EngineVersion);
  assert.strictEqual(node.Status.Addr, address);
  await docker.getNode(node.ID).update({
    version: parseInt(node.Version.Index), Name: 'first', Labels: { disk: 'ssd' }, Role: node.Spec.Role, Availability: node.Spec.Availability,
  });
  assert.strictEqual((await docker.getNode(node.ID).inspect()).Spec.Labels.disk, 'ssd');

  await assert.rejects(docker.getNetwork('captain-overlay').inspect(), { statusCode: 404 });
  await docker.createNetwork({ Name: 'captain-overlay', CheckDuplicate: true, Driver: 'overlay', Attachable: true });
  const network = await docker.getNetwork('captain-overlay').inspect();
  assert.deepStrictEqual(await docker.listSecrets({ name: 'captain-salt' }), []);
  await docker.createSecret({ Name: 'captain-salt', Labels: {}, Data: Buffer.from('pepper').toString('base64') });
  const [secret] = await docker.listSecrets({ name: 'captain-salt' });

  await assert.rejects(docker.getService('srv-captain--app').inspect(), { statusCode: 404 });
  await docker.createService({
    name: 'srv-captain--app',
    TaskTemplate: {
      ContainerSpec: {
        Image: 'busybox:latest',
        Command: ['sh', '-c', 'trap "echo reloaded" HUP; echo started; while :; do sleep 0.1; done'],
        Env: ['A=1'],
        Mounts: [{ Source: '/proc', Target: '/host/proc', Type: 'bind', ReadOnly: false, Consistency: 'default' }],
      },
      Resources: { Limits: { MemoryBytes: 128 * 1024 * 1024 }, Reservation: { MemoryBytes: 8 * 1024 * 1024 } },
      Placement: { Constraints: [`node.id == ${node.ID}`] },
      LogDriver: { Name: 'json-file', Options: { 'max-size': '512m' } },
    },
    EndpointSpec: {
      Ports: [
        { Protocol: 'tcp', TargetPort: 80, PublishedPort: 8090, PublishMode: 'host' },
        { Protocol: 'udp', TargetPort: 80, PublishedPort: 8090, PublishMode: 'host' },
      ],
    },
  });
  await container(docker, 'srv-captain--app');

  // Quotes need three characters in an address, where dockerode repeats the whole spec.
  const large = JSON.stringify({ text: '"'.repeat(70_000) });
  await update('srv-captain--app', (spec, service) => {
    spec.Env = ['A=2', `LARGE=${large}`];
    spec.Secrets = [{ File: { Name: 'captain-salt', UID: '0', GID: '0', Mode: 292 }, SecretID: secret.ID, SecretName: 'captain-salt' }];
    service.TaskTemplate.Networks = [{ Target: network.Id }];
    service.UpdateConfig = { ...service.UpdateConfig, Order: 'stop-first' };
  });
  const stored = (await docker.getService('srv-captain--app').inspect()).Spec.TaskTemplate.ContainerSpec;
  assert.strictEqual(stored.Env[1], `LARGE=${large}`);
  // The kernel limits a variable to 128 KiB, so a task cannot start with it.
  await update('srv-captain--app', (spec) => { spec.Env = ['A=3']; });
  const id = await container(docker, 'srv-captain--app', (spec) => spec.Env[0] === 'A=3');
  assert.strictEqual(await output(docker, id, ['sh', '-c', 'echo $A; cat /run/secrets/captain-salt']), '3\r\npepper');
  // Process 1 ignores the signal until it has set its trap.
  await until('the trap', async () => (await docker.getContainer(id).logs({ stdout: true })).toString().includes('started'));
  await docker.getContainer(id).kill({ signal: 'HUP' });
  await until('the signal', async () => {
    const logs = await docker.getService('srv-captain--app').logs({ tail: 100, follow: false, timestamps: true, stdout: true, stderr: true });
    return logs.toString('utf8').includes('reloaded');
  });
  await update('srv-captain--app', (_, service) => { service.Mode.Replicated.Replicas = 0; });

  // A container that is kept running, such as Netdata.
  const create = () => docker.createContainer({
    name: 'captain-netdata',
    Image: 'busybox:latest',
    Cmd: ['sleep', '1000'],
    Env: ['B=1'],
    HostConfig: {
      Binds: ['/proc:/host/proc:ro', '/sys:/host/sys:ro', `${socketPath}:/var/run/docker.sock`],
      CapAdd: ['SYS_PTRACE'],
      SecurityOpt: ['apparmor:unconfined'],
      NetworkMode: 'captain-overlay',
      LogConfig: { Type: 'json-file', Config: { 'max-size': '512m' } },
      RestartPolicy: { Name: 'always' },
    },
  });
  await (await create()).start();
  await docker.getContainer('captain-netdata').stop({ t: 0 });
  await docker.getContainer('captain-netdata').wait();
  await docker.getNetwork('captain-overlay').disconnect({ Force: true, Container: 'captain-netdata' });
  await docker.getContainer('captain-netdata').remove({ force: true });
  await docker.pruneContainers();
  await assert.rejects(docker.getNetwork('captain-overlay').disconnect({ Force: true, Container: 'captain-netdata' }), { statusCode: 404 });

  // A deployment from source: an archive, and a session only for the passwords of registries.
  const context = fs.mkdtempSync(path.join(os.tmpdir(), 'skep-context-'));
  try {
    fs.writeFileSync(path.join(context, 'Dockerfile'), 'FROM busybox:latest\nCOPY Dockerfile /made\nRUN test -s /made\n');
    await followed(docker, await docker.buildImage({ context, src: ['Dockerfile'] }, { t: 'img-captain--app', version: '2' }));
  } finally {
    fs.rmSync(context, { recursive: true });
  }
  await docker.getImage('img-captain--app').tag({ tag: '3', repo: 'img-captain--app' });

  // Images pass through a registry of the user.
  const authconfig = { username: '', password: '', serveraddress: registry };
  await docker.getImage('busybox:latest').tag({ repo: `${registry}/img-captain`, tag: '1' });
  await followed(docker, await docker.getImage(`${registry}/img-captain:1`).push({ authconfig }));
  await docker.getImage(`${registry}/img-captain:1`).remove();
  await followed(docker, await docker.createImage({ fromImage: `${registry}/img-captain`, tag: '1', authconfig }));
  const pulled = (await docker.listImages()).find((image) => image.RepoTags.includes(`${registry}/img-captain:1`));
  assert.ok(pulled.Id.startsWith('sha256:') && pulled.RepoDigests.length > 0);
  await docker.checkAuth({ username: 'me', password: 'sesame', serveraddress: registry });

  await docker.getService('srv-captain--app').remove();
  const volume = await docker.createVolume({ Name: 'captain--data' });
  await volume.remove();
  await docker.swarmLeave({ force: true });
});
