services:
  server:
    image: gitea/gitea:1.25
    restart: always
    ports: ["3000:3000"]
    environment:
      GITEA__database__DB_TYPE: postgres
      GITEA__database__HOST: db:5432
      GITEA__database__NAME: gitea
      GITEA__database__USER: gitea
      GITEA__database__PASSWD__FILE: /run/secrets/password
    secrets: [password]
    volumes: ["./gitea:/data"]
    depends_on:
      db: {condition: service_healthy}
  db:
    image: postgres:15
    restart: always
    environment:
      POSTGRES_USER: gitea
      POSTGRES_PASSWORD_FILE: /run/secrets/password
    secrets: [password]
    healthcheck: {test: "pg_isready -h 127.0.0.1 -U gitea", interval: 5s}
    volumes: ["./postgres:/var/lib/postgresql/data"]
secrets:
  password: {file: ./password}
