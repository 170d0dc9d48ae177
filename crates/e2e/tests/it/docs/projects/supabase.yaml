# The keys that the Compose file of Supabase uses, with fewer services and another image.
name: supabase
services:
  db:
    container_name: supabase-db
    image: "probe:1"
    command: [serve, db]
    volumes: ["./conf/a.xml:/initdb.d/roles.sql:Z", "./volumes/db/data:/var/lib/postgresql/data:Z"]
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
