# A separate cluster for fault injection, with its own ports and volumes, and disks that can be filled up.
#   docker compose -f docker-compose.yaml -f docker/compose.chaos.yaml up -d --build --wait
#   node dist/cli/main.js chaos --compose docker-compose.yaml --compose docker/compose.chaos.yaml --project balsa-chaos
#   docker compose -f docker-compose.yaml -f docker/compose.chaos.yaml down --volumes
# `!override` requires Compose 2.24 or later.
name: balsa-chaos

x-disk: &disk
  driver: local
  # A small, fast, dedicated in-memory disk, owned by the image's user.
  driver_opts: { type: tmpfs, device: tmpfs, o: 'size=512m,uid=1000,gid=1000,mode=0700' }

# Settings for a small disk: writes continue until it is nearly full, and the log is trimmed sooner, so that a node that
# was down sometimes needs a snapshot.
x-small: &small
  BALSA_MIN_FREE_BYTES: 32MiB
  BALSA_LOG_KEEP_BYTES: 8MiB
  # The published ports, for the console's links. Keep them the same as in `ports`.
  BALSA_CONSOLE_ADDRESSES: >-
    n1=127.0.0.1:17101,
    n2=127.0.0.1:17102,
    n3=127.0.0.1:17103

services:
  n1: { environment: *small, ports: !override ['127.0.0.1:17101:7001'] }
  n2: { environment: *small, ports: !override ['127.0.0.1:17102:7001'] }
  n3: { environment: *small, ports: !override ['127.0.0.1:17103:7001'] }

  # A tmpfs volume is lost when the last container that uses it stops, so this container keeps the volumes mounted while
  # nodes are stopped. It is also used to fill a disk, whether or not its node is running.
  disks:
    build: .
    entrypoint: [sleep, infinity]
    init: true
    user: '1000:1000'
    read_only: true
    network_mode: none
    cap_drop: [ALL]
    security_opt: ['no-new-privileges:true']
    # There is nothing to wait for, but without this check `up --wait` would report a failure.
    healthcheck: { test: [CMD, 'true'], interval: 1s }
    volumes: ['n1:/disks/n1', 'n2:/disks/n2', 'n3:/disks/n3']

volumes:
  n1: *disk
  n2: *disk
  n3: *disk
