services:
  web:
    build: .
    init: true
    ports: ["8082:8000"]
    depends_on:
      migrate: {condition: service_completed_successfully}
  # Runs with each new image, before `web` gets it.
  migrate:
    build: .
    command: counter migrate
    depends_on:
      db: {condition: service_healthy}
  # Runs each midnight (UTC).
  reset:
    build: .
    command: counter reset
    deploy:
      mode: replicated-job
      labels: {skep.schedule: "0 0 * * *"}
  db:
    image: redis:7
    command: --appendonly yes
    healthcheck: {test: [CMD, redis-cli, ping], interval: 2s}
    volumes: ["data:/data"]
volumes:
  data:
