// Helpers for the tests that make the calls of web panels and CI systems.
'use strict';
const assert = require('node:assert');

/** Waits until a call returns something, for at most two minutes. */
async function until(what, call) {
  const end = Date.now() + 120_000;
  for (;;) {
    const found = await call();
    if (found) return found;
    assert.ok(Date.now() < end, `still waiting for ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}

/** Reads a stream of messages. Fails if one of them is an error. */
function followed(docker, stream) {
  return new Promise((resolve, reject) => docker.modem.followProgress(stream, (error, all) => (error ? reject(error) : resolve(all))));
}

/** Returns the container of the only running task of a service whose spec fits. */
async function container(docker, service, fits = () => true) {
  return until(`a task of ${service}`, async () => {
    const tasks = await docker.listTasks({ filters: { service: [service], 'desired-state': ['running'] } });
    const [task] = tasks.filter((one) => one.Status.State === 'running' && fits(one.Spec.ContainerSpec));
    return tasks.length === 1 && task && task.Status.ContainerStatus.ContainerID;
  });
}

/** Returns the output of a command in a container, as panels read it: without an upgrade of the connection. */
async function output(docker, id, command) {
  const exec = await docker.getContainer(id).exec({ AttachStdout: true, AttachStderr: true, Tty: true, Cmd: command });
  const stream = await exec.start({ Detach: false, Tty: true });
  const parts = [];
  for await (const part of stream) parts.push(part);
  return Buffer.concat(parts).toString().trim();
}

/** Runs a test and prints `ok` at its end. */
function run(test) {
  test().then(() => console.log('ok')).catch((error) => {
    console.error(error);
    process.exit(1);
  });
}

module.exports = { container, followed, output, run, until };
