# Three members on one machine, with TLS and authentication. In this folder:
#
#   docker compose up --build --wait
#   docker compose run --rm admin token create billing --namespace payments
#
# Clients reach n1 at https://localhost:2379, n2 at :2381 and n3 at :2383. See docs/packages.md.

name: quorate

x-container: &container
  image: quorate
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-member: &member
  <<: *container
  command: [--config-file, /etc/quorate/quorate.yaml]
  depends_on:
    init: { condition: service_completed_successfully }
  # A member exits with 0 when Docker stops, so with `on-failure` it would stay off after a reboot.
  restart: unless-stopped
  # A member needs at most 4.5 s to transfer its leadership and to finish its requests.
  stop_grace_period: 15s
  healthcheck:
    test: [CMD, quorate, endpoint, health, "--endpoints=https://localhost:2379", --cacert=/etc/quorate/ca.pem]
    interval: 5s
    timeout: 6s
    start_period: 1m

services:
  # Writes the certificates, secrets and settings at the first start. Later it changes nothing.
  init:
    <<: *container
    build: { context: ../.., dockerfile: deploy/compose/Dockerfile }
    command: [init, /etc/quorate, --data-dir=/var/lib/quorate/data, --member=n1=n1, --member=n2=n2, --member=n3=n3]
    volumes: ["settings:/etc/quorate"]

  # Runs a command of the program as the cluster's user root.
  admin:
    <<: *container
    profiles: [admin]
    entrypoint: [bash, -ec, '. /etc/quorate/admin/env; exec quorate "$$@"', quorate]
    command: [status]
    volumes: ["settings:/etc/quorate"]

  # A member mounts only its own folder, so it cannot read the key of the CA.
  n1:
    <<: *member
    ports: ["127.0.0.1:2379:2379"]
    volumes:
      - n1:/var/lib/quorate
      - { type: volume, source: settings, target: /etc/quorate, read_only: true, volume: { subpath: n1, nocopy: true } }

  n2:
    <<: *member
    ports: ["127.0.0.1:2381:2379"]
    volumes:
      - n2:/var/lib/quorate
      - { type: volume, source: settings, target: /etc/quorate, read_only: true, volume: { subpath: n2, nocopy: true } }

  n3:
    <<: *member
    ports: ["127.0.0.1:2383:2379"]
    volumes:
      - n3:/var/lib/quorate
      - { type: volume, source: settings, target: /etc/quorate, read_only: true, volume: { subpath: n3, nocopy: true } }

volumes:
  n1:
  n2:
  n3:
  settings:
