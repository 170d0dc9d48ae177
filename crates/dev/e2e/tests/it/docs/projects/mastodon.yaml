# The keys that the Compose file of Mastodon uses, with fewer services and another image.
services:
  db:
    image: "probe:1"
    command: serve db
    shm_size: 256mb
    networks: [internal]
    healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1:8000/"], interval: 2s, retries: 100}
    volumes: ["./postgres14:/var/lib/postgresql/data"]
  web: &web
    image: "probe:1"
    command: serve web
    env_file: .env
    networks: [external, internal]
    ports: ["127.0.0.1:3000:8000"]
    depends_on: [db]
    volumes: ["./public/system:/mastodon/public/system"]
  sidekiq: {<<: *web, command: serve sidekiq, ports: ["127.0.0.1:4000:8000"]}
networks: {external: , internal: {internal: true}}
