services:
  web:
    image: i
    ports: ["90:90","80:80", "100"]
    volumes: ["zz:/d","aa:/c", "./x:/q"]
    secrets: [s2, s1]
    configs: [c2, c1]
    dns: [2.2.2.2, 1.1.1.1]
    networks: [n]
    extra_hosts: ["z:1.1.1.1"]
    cap_add: [B, A]
    command: [a]
    environment: [B=1]
    expose: [2,1]
    depends_on: [b]
    deploy: {placement: {constraints: [b], preferences: [{spread: q}]}}
    ulimits: {a: 1}
    tmpfs: [/b]
  b: {image: i}
  a: {image: i}
networks: {n: }
volumes: {zz: , aa: , bb: }
secrets: {s1: {file: /a}, s2: {file: /b}, s3: {file: /c}}
configs: {c1: {file: /a}, c2: {file: /b}, c3: {file: /c}}
