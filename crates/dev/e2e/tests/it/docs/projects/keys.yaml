# Keys that none of the applications uses.
services:
  limited:
    image: "probe:1"
    command: serve limited
    user: "1000:1001"
    group_add: ["44"]
    working_dir: /etc
    hostname: named
    domainname: example.test
    extra_hosts: ["other.example:192.0.2.99"]
    cap_drop: [ALL]
    read_only: true
    init: true
    tmpfs: [/scratch]
    cpus: 0.9
    cpuset: "0"
    mem_limit: 200m
    pids_limit: 99
    oom_score_adj: 300
    secrets: [password]
    configs: [{source: settings, target: /settings}]
    networks: {default: {aliases: [db]}}
  privileged:
    image: "probe:1"
    command: serve privileged
    privileged: true
    ipc: shareable
    volumes: ["files:/files"]
    post_start: [{command: /probe mark hook}]
  helper: {image: "probe:1", command: serve helper, pid: "service:privileged", volumes_from: [privileged]}
  alone: {image: "probe:1", command: serve alone, network_mode: none, security_opt: ["seccomp=unconfined"]}
volumes: {files: }
secrets: {password: {file: ./conf/a.xml}}
configs: {settings: {file: ./conf/b.xml}}
