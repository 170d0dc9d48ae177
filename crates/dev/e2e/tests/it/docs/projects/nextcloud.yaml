# The keys that the Compose file of Nextcloud uses, with fewer services and another image.
services:
  db: {image: "probe:1", command: serve db, restart: always, volumes: ["db:/var/lib/mysql:Z"], env_file: [.env]}
  app:
    image: "probe:1"
    command: serve app
    restart: always
    ports: ["127.0.0.1:8080:8000"]
    volumes: ["nextcloud:/var/www/html:z"]
    environment: [MYSQL_HOST=db]
    depends_on: [db]
  cron: {image: "probe:1", entrypoint: /probe serve cron, restart: always, volumes: ["nextcloud:/var/www/html:z"], depends_on: [db]}
volumes: {db: , nextcloud: }
