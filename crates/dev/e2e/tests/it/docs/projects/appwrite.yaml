# The keys that the Compose file of Appwrite uses, with fewer services and another image.
x-logging: &logging
  logging: {driver: json-file, options: {max-file: "3", max-size: 2m}}
services:
  traefik:
    <<: *logging
    container_name: appwrite-traefik
    image: "probe:1"
    command: [serve, traefik]
    ports: ["${_HTTP:-8115}:8000"]
    volumes: ["/run/skep/docker.sock:/docker.sock", "appwrite-config:/storage/config:ro"]
    networks: [gateway, appwrite]
    depends_on: [appwrite]
  appwrite:
    <<: *logging
    container_name: appwrite
    image: ${_IMAGE:-probe}:${VERSION:-latest}
    entrypoint: /probe serve appwrite
    environment: [PASSWORD, _UNSET, "BOTH=$VERSION,$UPLOADS", EMPTY=]
    extra_hosts: ["host.docker.internal:host-gateway"]
    labels:
      - traefik.enable=true
      - traefik.constraint-label-stack=appwrite
      - traefik.docker.network=appwrite
      - traefik.http.services.api.loadbalancer.server.port=8000
      - traefik.http.routers.api.entrypoints=appwrite_web
      - traefik.http.routers.api.rule=(Host(`${_DOMAIN:-localhost}`) || Host(`api.example`)) && !PathPrefix(`/hidden`)
      - traefik.http.routers.api.service=api
      - traefik.http.routers.api.tls=true
      - traefik.tcp.routers.queue.rule=HostSNI(`*`)
      - traefik.tcp.services.queue.loadbalancer.server.port=8000
    volumes: ["appwrite-config:/storage/config:rw", "appwrite-builds:/storage/builds:rw"]
    networks: [appwrite]
    healthcheck: {test: [CMD-SHELL, 'wget -qO- "http://$${_UNSET:-127.0.0.1}:8000/"'], interval: 2s, timeout: 5s, start_period: 120s}
    depends_on: ["${_DATABASE:-database}"]
  executor:
    <<: *logging
    container_name: executor1
    hostname: executor1
    image: "probe:1"
    command: serve executor
    restart: unless-stopped
    user: root
    stop_signal: SIGINT
    # The probe ignores that signal.
    stop_grace_period: 1s
    volumes: ["/run/skep/docker.sock:/docker.sock", "appwrite-builds:/storage/builds:rw", "/var/lib/executor:/tmp:rw"]
    networks: [appwrite]
  database:
    image: "probe:1"
    entrypoint: [/probe, serve, database]
    dns: [10.88.4.1, 10.88.4.2]
    ulimits: {nofile: {soft: 4000, hard: 4000}}
    volumes: ["appwrite-database:/data:rw", "./conf/init.sh:/init.sh:ro"]
    networks: [appwrite]
    healthcheck:
      test: |
        sh -c "
          wget -qO- \"http://127.0.0.1:8000/\"
        "
      interval: 2s
      retries: 100
  worker: {extends: {service: appwrite}, container_name: appwrite-worker, entrypoint: /probe serve worker, profiles: [separate]}
networks: {gateway: {name: gateway}, appwrite: {name: appwrite}, runtimes: {name: runtimes}}
volumes: {appwrite-config: null, appwrite-database: null, appwrite-builds: {name: appwrite-builds}, unused: null}
