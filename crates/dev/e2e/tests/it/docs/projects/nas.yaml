# The keys that the Compose file of docker-compose-nas uses, with fewer services and another image.
services:
  vpn:
    container_name: vpn
    image: "probe:1"
    command: serve vpn
    cap_add: [NET_ADMIN]
    sysctls: [net.core.somaxconn=777]
    devices: ["/dev/zero:/dev/extra"]
    volumes: ["./pia:/pia"]
    healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1:8000/"], interval: 2s, retries: 100}
  torrent:
    container_name: torrent
    image: "probe:1"
    command: serve torrent localhost
    environment: [PORT=8001]
    network_mode: service:vpn
    volumes: ["/var/lib/media/torrents:/data/torrents"]
    depends_on: {vpn: {condition: service_healthy}}
    labels: [homepage.group=Download]
  sonarr:
    image: "probe:1"
    command: serve sonarr
    security_opt: ["no-new-privileges:true"]
    volumes: ["/var/lib/media:/data"]
  optional: {image: "probe:1", command: serve optional, profiles: [optional]}
networks: {default: {name: compose-nas}}
