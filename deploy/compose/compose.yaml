# Runs a three-member cluster on one machine, with TLS and authentication enabled.
#
# To start the cluster and create an access token, run these commands from this directory:
#
# `docker compose up --build --wait`
#
# `docker compose run --rm admin token create billing --namespace payments`
#
# Clients connect to https://localhost:2379 (n1), https://localhost:2381 (n2), or
# https://localhost:2383 (n3). See docs/operations/deploy.md for details.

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
  # Members exit with status 0 when Docker stops, so `on-failure` wouldn't restart them after a
  # reboot.
  restart: unless-stopped
  # A member takes up to 4.5 seconds to transfer leadership and finish in-flight requests.
  stop_grace_period: 15s
  healthcheck:
    test: [CMD, quorate, endpoint, health, "--endpoints=https://localhost:2379", --cacert=/etc/quorate/ca.pem]
    interval: 5s
    timeout: 6s
    start_period: 1m

services:
  # Generates certificates, secrets, and configuration on the first run. Later runs change nothing.
  init:
    <<: *container
    build: { context: ../.., dockerfile: deploy/compose/Dockerfile }
    command: [init, /etc/quorate, --data-dir=/data/quorate, --member=n1=n1, --member=n2=n2, --member=n3=n3]
    volumes: ["settings:/etc/quorate"]

  # Runs a CLI command as the cluster's root user.
  admin:
    <<: *container
    profiles: [admin]
    entrypoint: [bash, -ec, '. /etc/quorate/admin/env; exec quorate "$$@"', quorate]
    command: [status]
    volumes: ["settings:/etc/quorate"]

  # Each member mounts only its own subdirectory, so it can't read the CA's private key.
  n1:
    <<: *member
    ports: ["127.0.0.1:2379:2379"]
    volumes:
      - n1:/data
      - { type: volume, source: settings, target: /etc/quorate, read_only: true, volume: { subpath: n1, nocopy: true } }

  n2:
    <<: *member
    ports: ["127.0.0.1:2381:2379"]
    volumes:
      - n2:/data
      - { type: volume, source: settings, target: /etc/quorate, read_only: true, volume: { subpath: n2, nocopy: true } }

  n3:
    <<: *member
    ports: ["127.0.0.1:2383:2379"]
    volumes:
      - n3:/data
      - { type: volume, source: settings, target: /etc/quorate, read_only: true, volume: { subpath: n3, nocopy: true } }

volumes:
  n1:
  n2:
  n3:
  settings:
