# The keys that the Compose file of Plausible uses, with fewer services and another image.
services:
  events_db:
    image: "probe:1"
    command: serve events_db
    volumes: ["events:/var/lib/clickhouse", "./conf/a.xml:/etc/config.d/a.xml:ro", "./conf/b.xml:/etc/config.d/b.xml:ro"]
    ulimits: {nofile: {soft: 1000, hard: 2000}}
    healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1:8000/"], interval: 2s, retries: 100}
  plausible:
    image: "probe:1"
    command: serve plausible events_db
    depends_on: {events_db: {condition: service_healthy}}
    environment: ["SECRET=${PASSWORD}", HTTP_PORT]
volumes: {events: }
