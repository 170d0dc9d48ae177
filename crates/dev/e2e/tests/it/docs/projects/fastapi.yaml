# The keys that the Compose file of the FastAPI template uses, with fewer services and another image.
services:
  db: {image: "probe:1", command: serve db, healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1:8000/"], interval: 2s, retries: 100}}
  prestart:
    image: backend:${TAG-latest}
    build: {context: ./conf}
    command: once migrate db
    volumes: ["schema:/schema"]
    depends_on: {db: {condition: service_healthy, restart: true}}
  backend:
    build: ./conf
    command: serve backend db
    restart: always
    volumes: ["schema:/schema:ro"]
    depends_on:
      db: {condition: service_healthy, restart: true}
      prestart: {condition: service_completed_successfully}
volumes: {schema: }
