# The keys that the Compose file of Wazuh uses, with fewer services and another image.
services:
  wazuh.indexer:
    container_name: single-wazuh.indexer
    hostname: wazuh.indexer
    image: "probe:1"
    command: serve indexer
    restart: always
    environment: [node.name=wazuh.indexer, OPTIONS=-a -b, "SUBJECT=CN=indexer,O=Probe"]
    # The original lifts memlock with -1, which the hard limit of a test may forbid.
    ulimits: &limits {memlock: {soft: 65536, hard: 65536}, nofile: {soft: 4000, hard: 4000}}
    secrets: [{source: indexer_login, target: login}]
    volumes: ["indexer-data:/var/lib/indexer", "./conf/a.xml:/certs/ca.pem"]
    healthcheck: &check {test: [CMD-SHELL, "wget -qO- http://127.0.0.1:8000/"], interval: 2s, timeout: 5s, retries: 100, start_period: 60s}
  wazuh.manager:
    container_name: single-wazuh.manager
    hostname: wazuh.manager
    image: "probe:1"
    command: serve manager wazuh.indexer
    restart: always
    ulimits: *limits
    ports: ["8102:8000", "8103:514/udp"]
    secrets: [{source: manager_login, target: login}]
    volumes: ["manager_etc:/manager/etc", "manager_logs:/manager/logs", "./conf/a.xml:/manager/etc/certs/ca.pem"]
    healthcheck: {<<: *check, test: [CMD, wget, -qO-, "http://127.0.0.1:8000/"]}
    depends_on: {wazuh.indexer: {condition: service_healthy}}
  wazuh.dashboard:
    hostname: wazuh.dashboard
    image: "probe:1"
    command: serve dashboard wazuh.indexer wazuh.manager single-wazuh.manager
    restart: always
    ports:
      - 8104:8000
    # The file comes before the volume that contains it.
    volumes: ["./conf/a.xml:/config/certs/ca.pem", "dashboard-config:/config"]
    depends_on: {wazuh.indexer: {condition: service_healthy}, wazuh.manager: {condition: service_healthy}}
volumes: {indexer-data: , manager_etc: , manager_logs: , dashboard-config: }
secrets: {indexer_login: {file: ./conf/b.xml}, manager_login: {file: ./seeded/first}}
