// The steps of the tutorial with dockerode. Arguments: the socket, the step, and the values of the step.
'use strict';
const Docker = require('dockerode');

const docker = new Docker({ socketPath: process.argv[2] });
const [step, ...values] = process.argv.slice(3);

/** Waits for the end of a stream of messages, and fails if one of them is an error. */
function followed(stream) {
  return new Promise((resolve, reject) => docker.modem.followProgress(stream, (error, all) => (error ? reject(error) : resolve(all))));
}

/** Changes a service. */
async function update(name, query, change) {
  const service = docker.getService(name);
  const { Version, Spec } = await service.inspect();
  change(Spec);
  await service.update({ _query: { version: Version.Index, ...query }, _body: Spec });
}

const steps = {
  async build(image, context) {
    await followed(await docker.buildImage({ context, src: ['Dockerfile', 'html'] }, { t: image }));
  },
  async tag(image, name) {
    const colon = name.lastIndexOf(':');
    await docker.getImage(image).tag({ repo: name.slice(0, colon), tag: name.slice(colon + 1) });
  },
  async push(image) {
    await followed(await docker.getImage(image).push({ authconfig: {} }));
  },
  async create(name, port, image) {
    await docker.createService({
      Name: name,
      TaskTemplate: { ContainerSpec: { Image: image } },
      Mode: { Replicated: { Replicas: 3 } },
      // Without a number, the API replaces all tasks at once. The command line sets 1.
      UpdateConfig: { Parallelism: 1, Monitor: 1e9 },
      RollbackConfig: { Parallelism: 1, Monitor: 1e9 },
      EndpointSpec: { Ports: [{ TargetPort: 80, PublishedPort: Number(port) }] },
    });
  },
  async update(name, image) {
    await update(name, {}, (spec) => { spec.TaskTemplate.ContainerSpec.Image = image; });
  },
  async rollback(name) {
    await update(name, { rollback: 'previous' }, () => {});
  },
};

steps[step](...values).catch((error) => {
  console.error(error);
  process.exit(1);
});
