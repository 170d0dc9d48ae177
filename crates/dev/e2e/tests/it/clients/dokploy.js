// The calls that Dokploy makes with dockerode, in the form in which it makes them. Argument: the socket. Prints `ok` at the end.
'use strict';
const assert = require('node:assert');
const Docker = require('dockerode');
const { container, output, run, until } = require('./panel.js');

const [socketPath] = process.argv.slice(2);
const docker = new Docker({ socketPath });

/** Updates a service, or creates it if that fails. Returns which of them worked. */
async function deploy(settings) {
  const service = docker.getService(settings.Name);
  let found;
  try {
    found = await service.inspect();
  } catch (error) {
    assert.strictEqual(error.statusCode, 404);
    await docker.createService(settings);
    return 'created';
  }
  await service.update({
    version: Number.parseInt(found.Version.Index),
    ...settings,
    TaskTemplate: { ...settings.TaskTemplate, ForceUpdate: found.Spec.TaskTemplate.ForceUpdate + 1 },
  });
  return 'updated';
}

run(async () => {
  await assert.rejects(docker.swarmInspect(), { statusCode: 503 });
  await docker.swarmInit({ AdvertiseAddr: '127.0.0.1', ListenAddr: '0.0.0.0' });
  await assert.rejects(docker.getNetwork('dokploy-network').inspect(), { statusCode: 404 });
  await docker.createNetwork({ Attachable: true, Name: 'dokploy-network', Driver: 'overlay' });

  // The proxy is a service in some installations.
  const published = [['tcp', 80], ['tcp', 443], ['udp', 443]];
  const proxyService = {
    Name: 'dokploy-traefik',
    TaskTemplate: {
      ContainerSpec: {
        Image: 'busybox:latest',
        Command: ['sh', '-c', 'trap exit TERM; while :; do sleep 0.1; done'],
        Env: undefined,
        Mounts: [['/etc', '/etc/dokploy/traefik/dynamic'], [socketPath, '/var/run/docker.sock']].map(([Source, Target]) => (
          { Type: 'bind', Source, Target })),
      },
      Networks: [{ Target: 'dokploy-network' }],
      Placement: { Constraints: ['node.role==manager'] },
    },
    Mode: { Replicated: { Replicas: 1 } },
    EndpointSpec: {
      Ports: published.map(([Protocol, port]) => ({ TargetPort: port, PublishedPort: port, PublishMode: 'host', Protocol })),
    },
  };
  assert.strictEqual(await deploy(proxyService), 'created');
  const first = await container(docker, 'dokploy-traefik');
  assert.strictEqual(await deploy(proxyService), 'updated');
  await until('the new task of the proxy', async () => await container(docker, 'dokploy-traefik') !== first);
  await docker.getService('dokploy-traefik').remove();
  const label = ['com.docker.swarm.service.name=dokploy-traefik'];
  await until('the ports of the proxy', async () => (await docker.listContainers({ filters: { label } })).length === 0);

  // In others, it is a container in an overlay network.
  await docker.createContainer({
    name: 'dokploy-traefik',
    Image: 'busybox:latest',
    Cmd: ['httpd', '-f', '-p', '80', '-h', '/etc'],
    NetworkingConfig: { EndpointsConfig: { 'dokploy-network': {} } },
    ExposedPorts: { '80/tcp': {}, '443/tcp': {}, '443/udp': {} },
    HostConfig: {
      RestartPolicy: { Name: 'always' },
      Binds: ['/etc:/etc/dokploy/traefik/dynamic', `${socketPath}:/var/run/docker.sock`],
      PortBindings: { '80/tcp': [{ HostPort: '80' }], '443/tcp': [{ HostPort: '443' }], '443/udp': [{ HostPort: '443' }] },
    },
    Env: undefined,
  });
  const proxy = docker.getContainer('dokploy-traefik');
  await proxy.start();
  assert.ok((await proxy.inspect()).NetworkSettings.Networks['dokploy-network'].IPAddress);

  const application = (env) => ({
    authconfig: undefined,
    Name: 'app',
    TaskTemplate: {
      ContainerSpec: {
        HealthCheck: { Test: ['CMD-SHELL', 'true'], Interval: 1_000_000_000, Timeout: 30_000_000_000, StartPeriod: 0, Retries: 3 },
        Image: 'busybox:latest',
        Env: env,
        Mounts: [{ Type: 'volume', Source: 'app-data', Target: '/data' }, { Type: 'bind', Source: '/etc', Target: '/host' }],
        StopGracePeriod: 1_000_000,
        Command: ['/bin/sh'],
        Args: ['-c', 'httpd -p 3000 -h /host; sleep 1000'],
        Ulimits: [{ Name: 'nofile', Soft: 4096, Hard: 8192 }],
        Labels: { 'traefik.enable': 'true' },
      },
      Networks: [{ Target: 'dokploy-network' }],
      RestartPolicy: { Condition: 'on-failure', Delay: 1_000_000_000, MaxAttempts: 10, Window: 10_000_000_000 },
      Placement: { Constraints: ['node.role==manager'] },
      Resources: { Limits: { MemoryBytes: 256 * 1024 * 1024, NanoCPUs: undefined }, Reservations: { MemoryBytes: undefined, NanoCPUs: undefined } },
    },
    Mode: { Replicated: { Replicas: 1 } },
    RollbackConfig: { Parallelism: 1, Delay: 0, FailureAction: 'pause', Monitor: 1_000_000_000, MaxFailureRatio: 0, Order: 'stop-first' },
    EndpointSpec: { Ports: [{ Protocol: 'tcp', TargetPort: 3000, PublishedPort: 3000 }] },
    UpdateConfig: { Parallelism: 1, Order: 'start-first' },
  });
  assert.strictEqual(await deploy(application(['A=1'])), 'created');
  await container(docker, 'app');
  // 70 kB of variables, as JSON.
  const json = JSON.stringify(Object.fromEntries(Array.from({ length: 4000 }, (_, n) => [`key${n}`, `${n}\n`])));
  assert.strictEqual(await deploy(application(['A=2', `JSON=${json}`])), 'updated');
  const id = await container(docker, 'app', (spec) => spec.Env[0] === 'A=2');
  assert.strictEqual(await output(docker, id, ['sh', '-c', 'echo $A ${#JSON}; ulimit -n']), `2 ${json.length}\r\n4096`);
  // The proxy reaches the application by its name.
  const ask = "printf 'GET /passwd HTTP/1.0\\r\\n\\r\\n' | timeout 60 nc app 3000";
  assert.ok((await output(docker, proxy.id, ['sh', '-c', ask])).includes('root'));

  const database = {
    Name: 'postgres',
    TaskTemplate: {
      ContainerSpec: { HealthCheck: undefined, Image: 'busybox:latest', Env: ['POSTGRES_DB="db"'], Mounts: [], Command: ['sleep', '1000'] },
      Networks: [{ Target: 'dokploy-network' }],
      Placement: { Constraints: [] },
      Resources: { Limits: {}, Reservations: {} },
    },
    Mode: { Replicated: { Replicas: 1 } },
    EndpointSpec: { Mode: 'dnsrr', Ports: [{ Protocol: 'tcp', TargetPort: 5432, PublishedPort: 5432, PublishMode: 'host' }] },
    UpdateConfig: { Parallelism: 1, Order: 'stop-first' },
  };
  assert.strictEqual(await deploy(database), 'created');
  assert.strictEqual(await deploy(database), 'updated');

  // Monitoring runs in the network of the host.
  const monitoring = {
    Name: 'dokploy-monitoring',
    TaskTemplate: {
      ContainerSpec: {
        Image: 'busybox:latest',
        Command: ['sleep', '1000'],
        Mounts: [['/sys', '/host/sys'], ['/proc', '/host/proc'], [socketPath, '/var/run/docker.sock']].map(([Source, Target]) => (
          { Type: 'bind', Source, Target, ReadOnly: true })),
      },
      Networks: [{ Target: 'host' }],
    },
    Mode: { Replicated: { Replicas: 1 } },
  };
  assert.strictEqual(await deploy(monitoring), 'created');
  const monitor = await container(docker, 'dokploy-monitoring');
  assert.strictEqual((await docker.getContainer(monitor).inspect()).HostConfig.NetworkMode, 'host');
});
