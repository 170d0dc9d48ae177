version: "3.13"
services:
  w2:
    deploy:
      update_config: {}
      restart_policy: {}
    image: i
  w3:
    command:
      - a
      - b c
      - d
    deploy:
      replicas: 3
      resources:
        limits: {}
        reservations: {}
    healthcheck:
      disable: true
    image: i
    networks:
      a: null
      b: null
  w4:
    healthcheck:
      test:
        - CMD
      interval: 0s
    image: i
    logging:
      driver: x
    secrets:
      - source: a
        mode: 0
    stop_grace_period: 1h2m3.5s
    volumes:
      - type: tmpfs
        target: /x
        tmpfs:
          size: 1
      - type: tmpfs
        target: /y
        tmpfs: {}
      - type: volume
        target: /z
        volume: {}
  web:
    healthcheck: {}
    image: i
    init: false
    logging: {}
    stop_grace_period: 0s
    x-f:
      a: 1
      b: 1e+20
      c: 0.1
      d: null
      e: true
      f: ""
      g: []
      h: {}
      i: 1e+20
      l: 7
      m: 16
      "n": 1000
      o: 8
      p: 0
      q: 1
      r: "12:30"
      s: 1.5e-07
      t: 1.2345675e+06
      u: 123456789012345678
networks:
  a: {}
  b: {}
  c: {}
  d: {}
  e: {}
  f:
    name: q
    external: true
secrets:
  a:
    name: z
    external: true
