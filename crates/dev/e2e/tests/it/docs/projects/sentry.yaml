# The keys that the Compose file of Sentry uses, with fewer services and another image.
x-restart: &restart {restart: unless-stopped}
x-local: &local {pull_policy: never}
x-ready: &ready {condition: service_healthy}
x-timing: &timing {interval: "${INTERVAL:-2s}", timeout: "${TIMEOUT:-1m30s}", retries: "${RETRIES:-100}", start_period: 10s}
x-application: &application
  <<: [*restart, *local]
  image: sentry-local
  platform: ${UNSET:-}
  build: {context: ./conf, args: [VERSION]}
  entrypoint: /probe
  depends_on: &stores {store: {<<: *ready}}
  environment: {FIRST: &same /etc/sentry/first, SECOND: *same, RATIO: 0.3, PASSWORD: , UNSET: }
  volumes: ["sentry-data:/data", "./seeded:/etc/sentry", "./geoip:/geoip:ro", "./certificates:/certificates:ro"]
services:
  store:
    <<: *restart
    image: "probe:$VERSION"
    platform: linux/amd64
    hostname: "${UNSET:-}"
    command: [serve, "${UNSET:-store}"]
    ulimits: {nofile: {soft: 3000, hard: 3000}}
    healthcheck: {<<: *timing, test: "wget -qO- http://store:8000/ | grep store"}
    volumes:
      - sentry-store:/data
      - {type: bind, read_only: true, source: ./conf/, target: /opt/store/}
      - {type: bind, read_only: true, source: ./conf/a.xml, target: /etc/store.xml}
  web:
    <<: *application
    command: [serve, web, store]
    ports: ["${BIND:-8101}:8000/tcp"]
    healthcheck: {<<: *timing, test: [CMD-SHELL, "http_proxy='' wget -qO- 'http://web:8000/' || exit 1"], timeout: 10s}
  # The key fits in a DNS label, but not together with the name of the project.
  snuba-subscription-consumer-generic-metrics-distributions:
    <<: *application
    command: serve "long key" store
    depends_on: {<<: *stores, web: {condition: service_started}}
  geoip:
    image: sentry-geoip-local
    build: {context: ./conf, args: {BASE: "probe:$VERSION"}}
    entrypoint: [/probe, once, geoip]
    volumes: ["./geoip:/downloads"]
  optional: {<<: *application, command: serve optional, depends_on: [web], profiles: [feature-complete]}
volumes: {sentry-data: {external: true}, sentry-store: }
