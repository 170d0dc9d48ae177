# The keys that the Compose file of Supabase uses, with fewer services and another image.
name: supabase
services:
  db:
    container_name: supabase-db
    image: "probe:1"
    command: [serve, db]
    volumes: ["./conf/a.xml:/initdb.d/roles.sql:Z", "./volumes/db/data:/var/lib/postgresql/data:Z", "db-config:/etc/custom"]
    healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1:8000/"], interval: 2s, retries: 100}
  storage:
    container_name: storage.supabase-api
    image: "probe:1"
    command: serve storage supabase-db
    volumes: ["./volumes/storage:/var/lib/storage:z"]
    depends_on: {db: {condition: service_healthy}, imgproxy: {condition: service_started}}
  imgproxy:
    image: "probe:1"
    command: serve imgproxy
    volumes: ["./volumes/storage:/var/lib/storage:z", "./conf:/etc/conf:ro,z"]
    security_opt: ["label=disable"]
    ports: ["8002:8000/tcp"]
  vector:
    container_name: supabase-vector
    image: "probe:1"
    command: [serve, vector]
    restart: unless-stopped
    volumes: ["./conf/b.xml:/etc/vector.yml:ro,z", "${SOCKET:-/run/skep/docker.sock}:/docker.sock:ro,z"]
    healthcheck: {test: [CMD, wget, -qO-, "http://vector:8000/"], interval: 2s, timeout: 5s, retries: 100}
  studio:
    container_name: supabase-studio
    image: "probe:1"
    entrypoint: sh -c 'name="$$(echo studio)" && exec /probe serve "$$name" vector'
    restart: unless-stopped
    environment: {HOSTNAME: "::", PORT: 8000, LOGS: true, RATIO: 1.5, QUOTES: "''", EMPTY: "${UNSET:-}", URL: "sql://a:${PASSWORD}@db"}
    ports: ["${HTTP:-8116}:8000"]
    healthcheck: {test: [CMD-SHELL, 'wget -qO- "http://studio:8000/"'], interval: 2s, timeout: 5s, retries: 100, start_period: 10s}
    depends_on: {vector: {condition: service_healthy}}
volumes: {db-config: }
