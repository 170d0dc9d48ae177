# The keys that the Compose file of n8n with a worker uses, with fewer services and another image.
version: "3.8"
x-shared: &shared
  restart: always
  image: "probe:1"
  links: ["postgres:db"]
  volumes: ["storage:/home/node/.n8n"]
  depends_on: {postgres: {condition: service_healthy}}
services:
  postgres:
    image: "probe:1"
    command: serve postgres
    environment: [PASSWORD]
    volumes: ["db:/var/lib/postgresql/data", "./conf/init.sh:/initdb.d/init.sh"]
    healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1:8000/"], interval: 2s, retries: 100}
  n8n: {<<: *shared, command: serve n8n db, ports: ["5678:8000"]}
  worker: {<<: *shared, command: serve worker, depends_on: [n8n]}
volumes: {db: , storage: }
