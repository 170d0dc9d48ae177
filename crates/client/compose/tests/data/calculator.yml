version: "3"
services:
  calculator:
    image: calculator:latest
    ports:
      - "8881:8080"
    deploy:
      replicas: 3
  redis:
    image: redis:latest
