# Three nodes on one machine:
#   docker compose up -d --build --wait      returns once there is a leader
#   balsa put greeting hello                 from the host (see docs/install.md), through the published ports
#   docker compose exec n1 balsa status      from inside a container
#   docker compose kill n1                   and watch the cluster survive
#   docker compose up -d                     starts n1 again, and leaves the others running
# The console is at http://127.0.0.1:7001/console. To publish other ports, set N1_PORT, N2_PORT and N3_PORT.
# Five nodes: docker compose -f docker/compose.5.yaml up -d --build --wait
name: balsa

# No `image`: if services build the same tag, each replaces the others' image, and the next `up` recreates them all.
x-node: &node
  build: .
  restart: unless-stopped
  stop_grace_period: 20s
  # Only the data volume and /tmp are writable.
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']
  mem_limit: 2g
  cpus: 2
  pids_limit: 200

x-environment: &environment
  BALSA_CLUSTER_NAME: compose
  BALSA_PEERS: n1=n1:8001,n2=n2:8001,n3=n3:8001
  # Only for trying Balsa: the ports are published on 127.0.0.1 alone, and empty volumes become a new cluster.
  # For production, see deploy/compose.
  BALSA_INSECURE: 'on'
  BALSA_BOOTSTRAP: 'on'
  # builtin (the default) or grpc-js.
  BALSA_PEER_TRANSPORT: ${BALSA_PEER_TRANSPORT:-}
  # The endpoints that the `balsa` CLI uses inside a container.
  BALSA_ENDPOINTS: n1:7001,n2:7001,n3:7001
  # The published ports, for the console's links. Keep them the same as in `ports`.
  BALSA_CONSOLE_ADDRESSES: >-
    n1=127.0.0.1:${N1_PORT:-7001},
    n2=127.0.0.1:${N2_PORT:-7002},
    n3=127.0.0.1:${N3_PORT:-7003}

services:
  n1:
    <<: *node
    environment: { <<: *environment, BALSA_ID: n1, BALSA_ADVERTISE: 'n1:7001' }
    ports: ['127.0.0.1:${N1_PORT:-7001}:7001']
    volumes: ['n1:/data']
  n2:
    <<: *node
    environment: { <<: *environment, BALSA_ID: n2, BALSA_ADVERTISE: 'n2:7001' }
    ports: ['127.0.0.1:${N2_PORT:-7002}:7001']
    volumes: ['n2:/data']
  n3:
    <<: *node
    environment: { <<: *environment, BALSA_ID: n3, BALSA_ADVERTISE: 'n3:7001' }
    ports: ['127.0.0.1:${N3_PORT:-7003}:7001']
    volumes: ['n3:/data']

volumes:
  n1:
  n2:
  n3:
