services:
  web:
    build: {context: ., dockerfile: D, args: {a: b}, labels: {l: m}, cache_from: [x], extra_hosts: [a:1.2.3.4], network: n, target: t}
    cap_add: [A]
    cap_drop: [B]
    cgroup_parent: cp
    cgroupns_mode: host
    command: x
    configs: [c, {source: c, target: /t, uid: "1", gid: "2", mode: 0440}]
    container_name: cn
    credential_spec: {file: f}
    depends_on: [db, aa]
    deploy:
      mode: replicated
      replicas: 0
      labels: {a: b}
      endpoint_mode: vip
      update_config: {parallelism: 0, delay: 0s, failure_action: pause, monitor: 1s, max_failure_ratio: 0.25, order: start-first}
      rollback_config: {parallelism: 1}
      resources: {limits: {cpus: '0.50', memory: 128M, pids: 5}, reservations: {cpus: "1", memory: 1g, generic_resources: [{discrete_resource_spec: {kind: a, value: 2}}]}}
      restart_policy: {condition: any, delay: 1s, max_attempts: 0, window: 1h}
      placement: {constraints: [a == b], preferences: [{spread: x}], max_replicas_per_node: 3}
    devices: ["/dev/a:/dev/b"]
    dns: [1.1.1.1]
    dns_search: a.b
    domainname: dn
    entrypoint: ["a", "b c"]
    environment: [B=1, A, C=]
    expose: [80, "81"]
    external_links: [x]
    extra_hosts: {b: 1.1.1.1, a: 2.2.2.2}
    hostname: h
    healthcheck: {test: [CMD, a], timeout: 1s, interval: 2m, retries: 0, start_period: 3s, start_interval: 1500ms, disable: false}
    image: i
    init: true
    ipc: host
    isolation: x
    labels: [b=1, a]
    links: [x]
    logging: {driver: d, options: {b: 1, a: "2"}}
    mac_address: aa
    network_mode: nm
    networks: {default: , n: {aliases: [a], ipv4_address: 1.2.3.4, ipv6_address: "::1"}}
    pid: host
    ports: [80, {target: 90, published: 91, mode: host, protocol: udp}]
    privileged: false
    read_only: false
    restart: always
    secrets: [{source: s, target: x}]
    security_opt: [a]
    shm_size: 64M
    stdin_open: true
    stop_grace_period: 90s
    stop_signal: SIGINT
    sysctls: {b: 1, a: 2}
    tmpfs: [/tmp]
    tty: true
    ulimits: {nproc: 5, nofile: {soft: 1, hard: 2}}
    user: "0"
    userns_mode: host
    volumes:
      - {type: volume, source: d, target: /x, read_only: true, consistency: cached, volume: {nocopy: true}}
      - {type: bind, source: /d, target: /y, bind: {propagation: rslave}}
      - {type: tmpfs, target: /z, tmpfs: {size: 1048576}}
      - ~/x:/y2:ro,rslave
    working_dir: /w
    x-b: 1
    x-a: {b: 1, a: [2, [3, 4], {c: d}]}
  db: {image: d}
  aa: {image: d}
networks: {n: {name: nn, driver: overlay, driver_opts: {b: 1, a: 2}, ipam: {driver: d, config: [{subnet: 10.0.0.0/24}]}, internal: true, attachable: true, labels: [x=y]}, e: {external: true}, f: {external: true, name: g}}
volumes: {d: {name: q, driver: local, driver_opts: {type: nfs}, labels: {a: b}}, e: , g: {external: true}}
secrets: {s: {file: ./s.txt, name: sss, labels: {a: b}}, dr: {driver: d, driver_opts: {a: b}, template_driver: golang}, x: {external: true}}
configs: {c: {file: ./c.txt, template_driver: golang}}
x-top: {b: 1, a: 1}
