services:
  web:
    image: nginx:1.27
    ports: ["8080:80"]
    volumes: ["./site:/usr/share/nginx/html:ro"]
    depends_on: [db]
  db:
    image: redis:7
    command: --appendonly yes --appendfsync always
    volumes: ["data:/data"]
volumes:
  data:
