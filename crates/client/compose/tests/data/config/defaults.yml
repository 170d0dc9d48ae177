services:
  web:
    image: i
    environment: {}
    command: []
    entrypoint: ""
    healthcheck: {}
    deploy: {}
    labels: {}
    logging: {}
    ports: []
    networks: {}
    hostname: ""
    stop_grace_period: 0s
    configs: []
    volumes: []
    dns: []
    ulimits: {}
    init: false
    tty: false
    build: {}
    credential_spec: {}
    sysctls: {}
    x-f: {a: 1.0, b: 1e20, c: 0.1, d: null, e: true, f: "", g: [], h: {}, i: 100000000000000000000, l: 0o7, m: 0x10, n: 1_000, o: 010, p: -0, q: +1, r: 12:30, s: 1.5e-7, t: 1234567.5, u: 123456789012345678}
  w2:
    image: i
    deploy: {resources: {}, update_config: {}, placement: {}, restart_policy: {}, labels: {}}
  w3:
    image: i
    deploy: {resources: {limits: {}, reservations: {}}, placement: {constraints: [], preferences: []}, replicas: 3}
    healthcheck: {disable: true, test: []}
    command: "a  'b c' \"d\""
    entrypoint: []
    tmpfs: []
    networks: [a, b]
  w4: {image: i, volumes: [{type: tmpfs, target: /x, tmpfs: {size: 1}}, {type: tmpfs, target: /y, tmpfs: {}}, {type: volume, target: /z, volume: {}}], expose: [], extra_hosts: [], healthcheck: {interval: 0s, test: ["CMD"]}, stop_grace_period: 1h2m3.5s, secrets: [{source: a, mode: 0}], logging: {driver: x}, network_mode: ""}
networks: {a: {}, b: , c: {external: false}, d: {ipam: {}}, e: {ipam: {config: []}, driver: ""}, f: {labels: [], external: {name: q}}}
volumes: {}
secrets: {a: {external: {name: z}}}
configs: {}
