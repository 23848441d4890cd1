# A separate cluster for trying membership changes, with three more nodes that can join it.
#   docker compose -f docker-compose.yaml -f docker/compose.members.yaml up -d --build --wait
#   docker compose -f docker-compose.yaml -f docker/compose.members.yaml up -d --wait n4 n5      grows to five nodes
#   docker compose -f docker-compose.yaml -f docker/compose.members.yaml exec n4 balsa members remove n1
#   docker compose -f docker-compose.yaml -f docker/compose.members.yaml rm --stop --force n1
# `!override` requires Compose 2.24 or later.
name: balsa-members

x-joining: &joining # Starts only when named on the command line.
  profiles: [joining]
  build: .
  restart: unless-stopped
  stop_grace_period: 20s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']
  mem_limit: 2g
  cpus: 2
  pids_limit: 200

x-console: &console # The published ports, for the console's links. Keep them the same as in `ports`.
  BALSA_CONSOLE_ADDRESSES: >-
    n1=127.0.0.1:17401,
    n2=127.0.0.1:17402,
    n3=127.0.0.1:17403,
    n4=127.0.0.1:17404,
    n5=127.0.0.1:17405,
    n6=127.0.0.1:17406

services:
  n1: { environment: *console, ports: !override ['127.0.0.1:17401:7001'] }
  n2: { environment: *console, ports: !override ['127.0.0.1:17402:7001'] }
  n3: { environment: *console, ports: !override ['127.0.0.1:17403:7001'] }
  n4:
    <<: *joining
    # Any member works for BALSA_JOIN, but it must be running when the new node first starts.
    environment:
      <<: *console
      BALSA_ID: n4
      BALSA_INSECURE: 'on'
      BALSA_JOIN: 'n1:7001'
      BALSA_ADVERTISE: 'n4:7001'
      BALSA_PEER_ADVERTISE: 'n4:8001'
      BALSA_PEER_TRANSPORT: ${BALSA_PEER_TRANSPORT:-}
    ports: ['127.0.0.1:17404:7001']
    volumes: ['n4:/data']
  n5:
    <<: *joining
    environment:
      <<: *console
      BALSA_ID: n5
      BALSA_INSECURE: 'on'
      BALSA_JOIN: 'n1:7001'
      BALSA_ADVERTISE: 'n5:7001'
      BALSA_PEER_ADVERTISE: 'n5:8001'
      BALSA_PEER_TRANSPORT: ${BALSA_PEER_TRANSPORT:-}
    ports: ['127.0.0.1:17405:7001']
    volumes: ['n5:/data']
  n6:
    <<: *joining
    environment:
      <<: *console
      BALSA_ID: n6
      BALSA_INSECURE: 'on'
      BALSA_JOIN: 'n4:7001'
      BALSA_ADVERTISE: 'n6:7001'
      BALSA_PEER_ADVERTISE: 'n6:8001'
      BALSA_PEER_TRANSPORT: ${BALSA_PEER_TRANSPORT:-}
    ports: ['127.0.0.1:17406:7001']
    volumes: ['n6:/data']

volumes:
  n4:
  n5:
  n6:
