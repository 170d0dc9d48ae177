// The commands that Dokploy runs in a shell, after `dokploy.js`. Arguments: the address of the host, and that of a registry. Prints `ok`
// at the end.
'use strict';
const assert = require('node:assert');
const { execSync } = require('node:child_process');
const fs = require('node:fs');
const { run, until } = require('./panel.js');

const [address, registry] = process.argv.slice(2);

/** Runs a line and returns its output. */
const sh = (line) => execSync(line, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] }).trim();

/** Runs a command and returns the first object of its output. */
const json = (line) => JSON.parse(sh(`${line} --format '{{json .}}'`).split('\n')[0]);

/** Writes the files of an application into a folder. */
function folder(name, files) {
  fs.mkdirSync(name, { recursive: true });
  for (const [file, text] of Object.entries(files)) fs.writeFileSync(`${name}/${file}`, text);
}

async function showsEverything() {
  assert.match(sh('docker info'), /Swarm: active/);
  assert.strictEqual(json('docker node inspect self').Spec.Role, 'manager');
  assert.strictEqual(json('docker node ls').Self, true);
  // After a start-first update, the old task counts until it has stopped.
  await until('one task of app', () => json('docker service ls --filter name=app').Replicas === '1/1');
  assert.strictEqual(json('docker service ps app --filter desired-state=running').Name, 'app.1');
  sh('docker service logs app --raw --tail 10 --since 1h');
  assert.strictEqual(json('docker ps --filter volume=app-data').Image, 'busybox:latest');
  assert.match(json('docker ps --filter label=com.docker.swarm.service.name=app').Names, /^app\.1\./);
  assert.strictEqual(json('docker inspect dokploy-traefik').Name, '/dokploy-traefik');
  assert.strictEqual(json('docker stats --no-stream dokploy-traefik').Name, 'dokploy-traefik');
  assert.strictEqual(json('docker events --since 1h --until 0s --filter type=network').Type, 'network');
  assert.ok(JSON.stringify(json('docker system df -v').Volumes).includes('app-data'));
}

async function deploysComposeFiles() {
  folder('site', { 'docker-compose.yml': "{version: '3.8', services: {web: {image: busybox, command: sleep 1000}}}" });
  sh('docker stack deploy -c site/docker-compose.yml site --prune --with-registry-auth');
  // The managers create the task after they have answered.
  await until('the task of site', () => sh('docker service ps -q site_web'));
  assert.strictEqual(json('docker stack ps site').Name, 'site_web.1');
  sh('docker stack rm site');

  const dockerfile = 'FROM busybox\nCOPY Dockerfile /made\nCMD ["sleep", "1000"]\n';
  folder('shop', { 'docker-compose.yml': '{services: {web: {build: ., stop_grace_period: 0s}}}', Dockerfile: dockerfile });
  sh('docker compose -p shop -f shop/docker-compose.yml up -d --build --remove-orphans');
  const [project, service] = ['project=shop', 'service=web'].map((label) => `--filter label=com.docker.compose.${label}`);
  const id = sh(`docker ps -q ${project} ${service}`);
  assert.match(sh(`docker exec ${id} cat /made`), /^FROM busybox/);
  sh('docker compose -p shop down');
}

/** The proxy joins the network of an application. A backup reads a volume while the application does not run. */
function connectsAndSaves() {
  sh('docker network create --driver overlay --attachable site-network');
  sh('docker network connect site-network $(docker ps --filter name=dokploy-traefik -q)');
  sh('docker cp site/docker-compose.yml dokploy-traefik:/data.yml');
  assert.match(sh('docker exec dokploy-traefik cat /data.yml'), /busybox/);
  // A container reaches a published port at the address of its own host, on each kind of network.
  // Debian's static `wget` crashes with a time-out, and cannot always resolve names.
  const ask = `printf "GET /passwd HTTP/1.0\\r\\n\\r\\n" | timeout 60 nc ${address} 3000`;
  for (const network of ['bridge', 'dokploy-network', 'host']) {
    assert.match(sh(`docker run --rm --net=${network} busybox sh -c '${ask}'`), /root/, network);
  }
  sh('docker service update -d --replicas=0 app');
  sh('docker run --rm -v app-data:/volume_data busybox tar -cf /backup.tar -C /volume_data .');
}

/** Railpack builds in a container with BuildKit. A program that only answers takes its place, because no registry here has it. */
function startsBuilders() {
  const standIn = 'FROM busybox\nRUN printf "#!/bin/sh\\n" > /bin/buildctl && chmod +x /bin/buildctl\nENTRYPOINT ["sh", "-c", "sleep 1000"]\n';
  folder('buildkit', { Dockerfile: standIn });
  sh(`docker buildx build --output type=docker -t ${registry}/buildkit:1 buildkit`);
  sh(`docker push ${registry}/buildkit:1`);
  sh(`docker buildx create --name packs --driver docker-container --driver-opt image=${registry}/buildkit:1 --bootstrap`);
  const builder = json('docker inspect buildx_buildkit_packs0');
  assert.ok(builder.HostConfig.Privileged && builder.State.Running);
  assert.strictEqual(builder.Mounts[0].Name, 'buildx_buildkit_packs0_state');
  sh('docker buildx rm packs');
  assert.strictEqual(sh('docker ps -aq --filter name=buildx_buildkit'), '');
  // The result of such a builder arrives as an archive.
  sh(`docker save -o packed.tar ${registry}/buildkit:1`);
  assert.match(sh('docker load < packed.tar'), /Loaded image/);
}

run(async () => {
  await showsEverything();
  await deploysComposeFiles();
  connectsAndSaves();
  startsBuilders();
});
