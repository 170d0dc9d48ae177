# The keys that the Compose file of authentik uses, with fewer services and another image.
services:
  postgresql:
    image: "probe:1"
    command: serve postgresql
    healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1:8000/"], interval: 2s, retries: 100}
    volumes: ["database:/var/lib/postgresql/data"]
    environment: {PASSWORD: "${PASSWORD:?database password required}"}
  server:
    image: "probe:1"
    command: serve server postgresql
    volumes: ["./media:/media", "./seeded:/templates"]
    ports: ["${PORT_HTTP:-9000}:8000"]
    depends_on: &database {postgresql: {condition: service_healthy}}
  worker:
    image: "probe:1"
    command: serve worker postgresql
    user: root
    volumes: ["/run/skep/docker.sock:/docker.sock", "./media:/media", "./certs:/certs", "./seeded:/templates"]
    depends_on: *database
volumes: {database: {driver: local}}
