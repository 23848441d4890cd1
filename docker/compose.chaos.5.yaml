# The five-node version of compose.chaos.yaml.
#   docker compose -f docker/compose.5.yaml -f docker/compose.chaos.5.yaml up -d --build --wait
name: balsa-chaos-5

x-disk: &disk
  driver: local
  driver_opts: { type: tmpfs, device: tmpfs, o: 'size=512m,uid=1000,gid=1000,mode=0700' }

x-small: &small
  BALSA_MIN_FREE_BYTES: 32MiB
  BALSA_LOG_KEEP_BYTES: 8MiB
  # The published ports, for the console's links. Keep them the same as in `ports`.
  BALSA_CONSOLE_ADDRESSES: >-
    n1=127.0.0.1:17201,
    n2=127.0.0.1:17202,
    n3=127.0.0.1:17203,
    n4=127.0.0.1:17204,
    n5=127.0.0.1:17205

services:
  n1: { environment: *small, ports: !override ['127.0.0.1:17201:7001'] }
  n2: { environment: *small, ports: !override ['127.0.0.1:17202:7001'] }
  n3: { environment: *small, ports: !override ['127.0.0.1:17203:7001'] }
  n4: { environment: *small, ports: !override ['127.0.0.1:17204:7001'] }
  n5: { environment: *small, ports: !override ['127.0.0.1:17205:7001'] }

  disks:
    build: ..
    entrypoint: [sleep, infinity]
    init: true
    user: '1000:1000'
    read_only: true
    network_mode: none
    cap_drop: [ALL]
    security_opt: ['no-new-privileges:true']
    healthcheck: { test: [CMD, 'true'], interval: 1s }
    volumes: ['n1:/disks/n1', 'n2:/disks/n2', 'n3:/disks/n3', 'n4:/disks/n4', 'n5:/disks/n5']

volumes:
  n1: *disk
  n2: *disk
  n3: *disk
  n4: *disk
  n5: *disk
