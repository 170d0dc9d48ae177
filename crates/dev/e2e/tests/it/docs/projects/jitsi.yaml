# The keys that the Compose file of Jitsi Meet uses, with fewer services and another image.
x-shared: &shared
  image: ${REPOSITORY:-probe}:${VERSION:-unstable}
  restart: ${RESTART:-unless-stopped}
  read_only: true
  tmpfs: ["/run:size=8M,mode=1750,exec", "/tmp:size=4M,mode=1777,noexec"]
  environment: [PASSWORD, UNSET, 'QUOTED="${UNSET:-0}"']
  networks: {meet.jitsi: }
services:
  prosody:
    <<: *shared
    command: serve prosody
    expose: ["${XMPP:-8000}", "5347"]
    labels: {service: prosody}
    volumes: ["${UPLOADS}/prosody/config:/config:Z", "${UPLOADS}/authorities:/authorities:ro,z"]
    networks: {meet.jitsi: {aliases: ["${ALIAS:-xmpp.meet.jitsi}"]}}
    # The original has no check. With it, the alias must answer when jvb starts.
    healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1:8000/"], interval: 2s, retries: 100}
  jvb:
    <<: *shared
    command: serve jvb xmpp.meet.jitsi
    ports: ["${MEDIA:-8106}:${MEDIA:-8106}/udp", "127.0.0.1:${CONTROL:-8107}:8000"]
    volumes: ["${UPLOADS}/jvb:/config:Z"]
    depends_on: {prosody: {condition: service_healthy}}
  web:
    <<: *shared
    command: serve web
    ports: ["${HTTP:-8105}:8000"]
    volumes: ["${UPLOADS}/web:/config:Z", "${UPLOADS}/storage/web:/storage:Z", "${UPLOADS}/storage/texts:/texts:ro,z"]
    depends_on: [jvb]
networks: {meet.jitsi: }
