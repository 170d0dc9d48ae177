# The keys that the Compose file of Zabbix uses, with fewer services and another image.
services:
  db:
    image: "probe:${VERSION}"
    command: [serve, db]
    restart: "${RESTART:-unless-stopped}"
    attach: false
    environment: [LOGIN_FILE=/run/secrets/DB_LOGIN]
    secrets: [DB_LOGIN]
    volumes: ["${UPLOADS}/db:/var/lib/db:rw", "./conf/b.xml:/run/secrets/ca.pem:ro"]
    stop_grace_period: 1m
    networks: {database: {aliases: [db, sql]}}
    healthcheck:
      test: [CMD-SHELL, 'test -n "$$(cat $${LOGIN_FILE})" && wget -qO- http://127.0.0.1:8000/']
      interval: 1m30s
      timeout: 5s
      retries: 3
      start_period: 5m
      start_interval: 2s
  db-init:
    image: "probe:1"
    command: once migrate sql
    init: true
    attach: true
    read_only: true
    restart: no
    tmpfs: /tmp
    volumes: ["/etc/localtime:/etc/localtime:ro", "${UPLOADS}/scripts/:/scripts/:ro"]
    networks: {database: }
    depends_on: {db: {condition: service_healthy}}
  agent:
    image: "probe:1"
    command: serve agent
    restart: unless-stopped
    privileged: true
    pid: host
    # Its only network is internal.
    ports: [{name: agent, target: 8000, published: "8110", protocol: tcp}]
    env_file: [{path: .env, required: true}, {path: "${SETTINGS:-./conf}/.missing", required: false}]
    tmpfs: [/tmp, "/var/cache/pages:mode=1777"]
    volumes: ["traps:/traps:rwz"]
    deploy: {resources: {limits: {cpus: "0.70", memory: 1G}, reservations: {cpus: "0.1", memory: 32M}}}
    networks: {backend: }
    labels: {com.example.part: agent}
  server:
    extends: {file: stack.yaml, service: db-init}
    command: serve server sql
    restart: unless-stopped
    ports:
      - {name: web, target: 8000, published: "${HTTP:-8108}", protocol: tcp, app_protocol: http}
      - {name: traps, target: 1162, published: "8109", protocol: udp, app_protocol: snmptrap}
    volumes: ["traps:/traps:roz", "/etc/timezone:/etc/timezone:ro"]
    ulimits: {nproc: 30000, nofile: {soft: 2000, hard: 4000}}
    sysctls: [net.ipv4.ip_local_port_range=2000 60000, net.ipv4.conf.all.send_redirects=0, net.core.somaxconn=888]
    security_opt: ["seccomp:unconfined"]
    links: ["db:db"]
    networks: {database: {aliases: [zabbix-server]}, backend: {aliases: [zabbix-server]}, frontend: }
    depends_on: {db-init: {condition: service_completed_successfully}}
  optional: {extends: {service: db}, profiles: [full, all], deploy: {mode: global}}
networks:
  frontend:
    driver: bridge
    driver_opts: {com.docker.network.enable_ipv6: "false"}
    ipam: {driver: "${IPAM:-default}", config: [{subnet: "${SUBNET:-10.88.1.0/24}"}]}
  backend: {driver: bridge, enable_ipv6: "${IPV6:-false}", internal: true, ipam: {driver: default, config: [{subnet: 10.88.2.0/24}]}}
  database: {driver: bridge, enable_ipv6: "${IPV6:-false}", internal: true, ipam: {driver: default}}
volumes: {traps: }
secrets: {DB_LOGIN: {file: "${SETTINGS:-./conf}/a.xml"}, UNUSED: {file: ./conf/b.xml}}
