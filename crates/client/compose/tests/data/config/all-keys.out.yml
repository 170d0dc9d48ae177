version: "3.13"
services:
  aa:
    image: d
  db:
    image: d
  web:
    build:
      context: .
      dockerfile: D
      args:
        a: b
      labels:
        l: m
      cache_from:
        - x
      extra_hosts:
        - a:1.2.3.4
      network: "n"
      target: t
    cap_add:
      - A
    cap_drop:
      - B
    cgroupns_mode: host
    cgroup_parent: cp
    command:
      - x
    configs:
      - source: c
      - source: c
        target: /t
        uid: "1"
        gid: "2"
        mode: 288
    container_name: cn
    credential_spec:
      file: f
    depends_on:
      - db
      - aa
    deploy:
      mode: replicated
      replicas: 0
      labels:
        a: b
      update_config:
        parallelism: 0
        failure_action: pause
        monitor: 1s
        max_failure_ratio: 0.25
        order: start-first
      rollback_config:
        parallelism: 1
      resources:
        limits:
          cpus: "0.50"
          memory: "134217728"
          pids: 5
        reservations:
          cpus: "1"
          memory: "1073741824"
          generic_resources:
            - discrete_resource_spec:
                kind: a
                value: 2
      restart_policy:
        condition: any
        delay: 1s
        max_attempts: 0
        window: 1h0m0s
      placement:
        constraints:
          - a == b
        preferences:
          - spread: x
        max_replicas_per_node: 3
      endpoint_mode: vip
    devices:
      - /dev/a:/dev/b
    dns:
      - 1.1.1.1
    dns_search:
      - a.b
    domainname: dn
    entrypoint:
      - a
      - b c
    environment:
      A: null
      B: "1"
      C: ""
    expose:
      - "80"
      - "81"
    external_links:
      - x
    extra_hosts:
      - a:2.2.2.2
      - b:1.1.1.1
    hostname: h
    healthcheck:
      test:
        - CMD
        - a
      timeout: 1s
      interval: 2m0s
      retries: 0
      start_period: 3s
      start_interval: 1.5s
    image: i
    init: true
    ipc: host
    isolation: x
    labels:
      a: ""
      b: "1"
    links:
      - x
    logging:
      driver: d
      options:
        a: "2"
        b: "1"
    mac_address: aa
    network_mode: nm
    networks:
      default: null
      "n":
        aliases:
          - a
        ipv4_address: 1.2.3.4
        ipv6_address: ::1
    pid: host
    ports:
      - mode: ingress
        target: 80
        protocol: tcp
      - mode: host
        target: 90
        published: 91
        protocol: udp
    restart: always
    secrets:
      - source: s
        target: x
    security_opt:
      - a
    shm_size: 64M
    stdin_open: true
    stop_grace_period: 1m30s
    stop_signal: SIGINT
    sysctls:
      a: "2"
      b: "1"
    tmpfs:
      - /tmp
    tty: true
    ulimits:
      nofile:
        soft: 1
        hard: 2
      nproc: 5
    user: "0"
    userns_mode: host
    volumes:
      - type: volume
        source: d
        target: /x
        read_only: true
        consistency: cached
        volume:
          nocopy: true
      - type: bind
        source: /d
        target: /y
        bind:
          propagation: rslave
      - type: tmpfs
        target: /z
        tmpfs:
          size: 1048576
      - type: bind
        source: /home/me/x
        target: /y2
        read_only: true
        bind:
          propagation: rslave
    working_dir: /w
    x-a:
      a:
        - 2
        - - 3
          - 4
        - c: d
      b: 1
    x-b: 1
networks:
  e:
    name: e
    external: true
  f:
    name: g
    external: true
  "n":
    name: nn
    driver: overlay
    driver_opts:
      a: "2"
      b: "1"
    ipam:
      driver: d
      config:
        - subnet: 10.0.0.0/24
    internal: true
    attachable: true
    labels:
      x: "y"
volumes:
  d:
    name: q
    driver: local
    driver_opts:
      type: nfs
    labels:
      a: b
  e: {}
  g:
    name: g
    external: true
secrets:
  dr:
    driver: d
    driver_opts:
      a: b
    template_driver: golang
  s:
    name: sss
    file: /app/s.txt
    labels:
      a: b
  x:
    name: x
    external: true
configs:
  c:
    file: /app/c.txt
    template_driver: golang
x-top:
  a: 1
  b: 1
