# The keys that the Compose file of Paperless-ngx uses, with fewer services and another image.
services:
  broker: {image: "probe:1", command: serve broker, restart: unless-stopped, volumes: [/data]}
  webserver:
    image: "probe:1"
    command: serve webserver
    restart: unless-stopped
    depends_on: [broker]
    ports: ["8001:8000"]
    volumes: ["media:/src/media", "./export:/src/export", "./seeded:/src/consume"]
    env_file: .env
    environment: {PROJECT: "${COMPOSE_PROJECT_NAME}"}
volumes: {media: }
