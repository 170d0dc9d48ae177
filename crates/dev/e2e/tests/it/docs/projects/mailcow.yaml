# The keys that the Compose file of mailcow uses, with fewer services and another image.
version: "2.1"
services:
  unbound-mailcow:
    image: "probe:1"
    command: serve unbound
    restart: always
    tty: true
    volumes: ["./data/hooks:/hooks:Z", "./conf/a.xml:/etc/unbound.conf:ro,Z"]
    networks: {mailcow-network: {ipv4_address: "${PREFIX:-10.88.3}.254", aliases: [unbound]}}
    healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1:8000/"], interval: 2s, retries: 100}
  dovecot-mailcow:
    image: "probe:1"
    command: serve dovecot unbound ${PREFIX:-10.88.3}.254
    restart: always
    hostname: dovecot
    dns: &resolver ["${PREFIX:-10.88.3}.254"]
    cap_add: [NET_BIND_SERVICE]
    sysctls: [net.core.somaxconn=999]
    ulimits: {nproc: 30000, nofile: {soft: 2000, hard: 4000}}
    stop_grace_period: 45s
    environment: ["EMPTY=${UNSET:-}", "SUBJECT=${UNSET:-two words}", "COMPOSE_PROJECT_NAME=${COMPOSE_PROJECT_NAME:-other}"]
    labels: {jobs.enabled: "true", jobs.clean_up.schedule: "@every 1h", jobs.clean_up.command: 'sh -c "echo $${SUBJECT}"'}
    ports: ["${ADMIN:-127.0.0.1:8111}:8000", "${IMAP:-8112}:8000"]
    volumes: ["sockets-vol-1:/sockets/", "./seeded/:/web/:z", "./seeded/.hidden/inner:/inner:z"]
    networks: {mailcow-network: {ipv4_address: "${PREFIX:-10.88.3}.250", aliases: [dovecot]}}
    depends_on: {unbound-mailcow: {condition: service_healthy}}
  nginx-mailcow:
    image: "probe:1"
    command: serve
      nginx
    restart: always
    dns: *resolver
    tmpfs: [/tmp]
    security_opt: [label=disable]
    ports: ["${UNSET:-}:${HTTP:-8113}:8000"]
    volumes: ["sockets-vol-1:/sockets/", "./seeded:/web:ro,z", "./seeded/first:/first:z", "/run/skep/docker.sock:/docker.sock:ro"]
    networks: {mailcow-network: {aliases: [nginx]}}
    depends_on: [dovecot-mailcow]
  netfilter-mailcow:
    image: "probe:1"
    command: serve netfilter
    restart: always
    privileged: true
    network_mode: host
    # The names of the hosts differ.
    hostname: netfilter
    environment: [PORT=8114]
    depends_on: [dovecot-mailcow]
networks:
  mailcow-network:
    driver: bridge
    driver_opts: {com.docker.network.bridge.name: br-mailcow}
    enable_ipv6: ${IPV6:-true}
    ipam: {driver: default, config: [{subnet: "${PREFIX:-10.88.3}.0/24"}, {subnet: "${SUBNET6:-fd00:10:88:3::/64}"}]}
volumes: {sockets-vol-1: }
