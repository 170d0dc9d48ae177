# Typical tasks of a server's playbook. A second run must change nothing.
- hosts: localhost
  connection: local
  gather_facts: false
  module_defaults:
    group/community.docker.docker:
      docker_host: "{{ socket }}"
  tasks:
    - name: Network
      community.docker.docker_network:
        name: site
        ipam_config:
          - subnet: 172.29.7.0/24
            gateway: 172.29.7.1

    - name: Volume
      community.docker.docker_volume:
        name: site-data
        labels:
          role: data

    - name: Web server
      community.docker.docker_container:
        name: site-web
        image: busybox:latest
        pull: never
        command: ["httpd", "-f", "-p", "80", "-h", "/srv"]
        restart_policy: unless-stopped
        env:
          MODE: production
          LEVEL: "3"
        labels:
          role: web
        networks:
          - name: site
            ipv4_address: 172.29.7.10
            aliases: [www]
        networks_cli_compatible: true
        published_ports: ["127.0.0.1:18087:80"]
        volumes: ["site-data:/srv:ro"]
        memory: 64M
        healthcheck:
          test: ["CMD", "true"]
          interval: 5s
          retries: 3
        log_driver: json-file
        log_options:
          max-size: 10m
