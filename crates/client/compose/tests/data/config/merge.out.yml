version: "3.13"
services:
  0a:
    image: i
  a:
    image: i
  b:
    image: i
  web:
    cap_add:
      - B
      - A
      - 0A
    command:
      - a
    configs:
      - source: c1
      - source: c2
      - source: c3
    depends_on:
      - b
      - a
    deploy:
      placement:
        constraints:
          - b
          - a
        preferences:
          - spread: q
          - spread: p
    dns:
      - 2.2.2.2
      - 1.1.1.1
      - 0.0.0.1
    environment:
      B: "1"
    expose:
      - "2"
      - "1"
      - "0"
    extra_hosts:
      - z:1.1.1.1
      - a:1.1.1.1
    image: i
    networks:
      m: null
      "n": null
    ports:
      - mode: ingress
        target: 100
        protocol: tcp
      - mode: ingress
        target: 80
        published: 80
        protocol: tcp
      - mode: ingress
        target: 85
        published: 85
        protocol: tcp
      - mode: ingress
        target: 91
        published: 90
        protocol: tcp
    secrets:
      - source: s1
      - source: s2
      - source: s3
    tmpfs:
      - /b
      - /a
    ulimits:
      a: 1
    user: x
    volumes:
      - type: volume
        source: bb
        target: /b
      - type: volume
        source: aa
        target: /c
      - type: volume
        source: zz
        target: /d
      - type: bind
        source: /app/x
        target: /q
networks:
  m: {}
  "n": {}
volumes:
  aa: {}
  bb: {}
  zz: {}
secrets:
  s1:
    file: /a
  s2:
    file: /b
  s3:
    file: /c
configs:
  c1:
    file: /a
  c2:
    file: /b
  c3:
    file: /c
