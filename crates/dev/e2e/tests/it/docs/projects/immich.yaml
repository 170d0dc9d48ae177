# The keys that the Compose file of Immich uses, with fewer services and another image.
name: immich
services:
  server:
    container_name: immich_server
    image: probe:${VERSION:-release}
    command: serve server
    volumes: ["${UPLOADS}:/data", "/etc/localtime:/etc/localtime:ro"]
    env_file: [.env]
    ports: ["2283:8000"]
    depends_on: [database]
    restart: always
    healthcheck: {disable: false}
  learning: {container_name: immich_learning, image: "probe:1", command: serve learning, volumes: ["models:/cache"], restart: always}
  database:
    image: "probe:1"
    command: serve database
    environment: {PASSWORD: "${PASSWORD}", INITDB_ARGS: --data-checksums}
    volumes: ["./postgres:/var/lib/postgresql/data"]
    shm_size: 128mb
    restart: always
volumes: {models: }
