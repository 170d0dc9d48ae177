services:
  web:
    ports: ["85:85","90:91"]
    volumes: ["bb:/b"]
    secrets: [s3, s1]
    configs: [c3]
    dns: [0.0.0.1]
    extra_hosts: ["a:1.1.1.1"]
    cap_add: [0A]
    expose: [0]
    depends_on: [a]
    networks: [m]
    deploy: {placement: {constraints: [a], preferences: [{spread: p}]}}
    tmpfs: [/a]
    user: x
  0a: {image: i}
networks: {m: }
