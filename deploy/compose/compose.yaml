# One node per machine. Use this file on every machine, each with its own .env next to it (see env.example):
#   docker build -t balsa ../..            or set BALSA_IMAGE
#   docker compose run --rm node init      only once, for a new cluster
#   docker compose up -d --wait            returns once this node has a leader, so start all machines at about the same time
# See docs/docker.md for the certificates.
name: balsa

services:
  node:
    image: ${BALSA_IMAGE:-balsa}
    # Host networking avoids NAT between the nodes.
    network_mode: host
    restart: unless-stopped
    stop_grace_period: 20s
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: ['no-new-privileges:true']
    mem_limit: 2g
    # A node that is swapped out misses its heartbeats.
    memswap_limit: 2g
    pids_limit: 200
    environment:
      BALSA_ID: ${BALSA_ID:?set it to the id of this node, such as n1}
      BALSA_CLUSTER_NAME: ${BALSA_CLUSTER_NAME:-balsa}
      BALSA_PEERS: ${BALSA_PEERS:?set it to the list of all nodes, such as n1=10.0.0.1:8001,n2=10.0.0.2:8001,n3=10.0.0.3:8001}
      BALSA_LISTEN: ${BALSA_HOST:?set it to the address of this machine}:${BALSA_CLIENT_PORT:-7001}
      BALSA_PEER_LISTEN: ${BALSA_HOST}:${BALSA_PEER_PORT:-8001}
      BALSA_ADVERTISE: ${BALSA_HOST}:${BALSA_CLIENT_PORT:-7001}
      BALSA_PEER_ADVERTISE: ${BALSA_HOST}:${BALSA_PEER_PORT:-8001}
      BALSA_PEER_TRANSPORT: ${BALSA_PEER_TRANSPORT:-}
      BALSA_JOIN: ${BALSA_JOIN:-}
      # No default, because a running cluster cannot change its mode one node at a time.
      BALSA_INSECURE: ${BALSA_INSECURE:?set it in .env, to on for a cluster that runs without certificates, or else to off}
      # These are empty without BALSA_CERTS.
      BALSA_SERVER_TLS_CA: &ca ${BALSA_CERTS:+/run/balsa-certs/ca.crt}
      BALSA_SERVER_TLS_CRL: &crl ${BALSA_CERTS:+/run/balsa-certs/ca.crl}
      BALSA_SERVER_TLS_CERT: &cert ${BALSA_CERTS:+/run/balsa-certs/${BALSA_ID}.crt}
      BALSA_SERVER_TLS_KEY: &key ${BALSA_CERTS:+/run/balsa-certs/${BALSA_ID}.key}
      BALSA_PEER_TLS_CA: *ca
      BALSA_PEER_TLS_CRL: *crl
      BALSA_PEER_TLS_CERT: *cert
      BALSA_PEER_TLS_KEY: *key
      # For the health check, which cannot use TLS.
      BALSA_HEALTH_LISTEN: ${BALSA_CERTS:+127.0.0.1:${BALSA_HEALTH_PORT:-9001}}
      # Inside the container, the `balsa` CLI presents the node's certificate.
      BALSA_ENDPOINTS: ${BALSA_HOST}:${BALSA_CLIENT_PORT:-7001}
      BALSA_CLIENT_TLS_CA: *ca
      BALSA_CLIENT_TLS_CERT: *cert
      BALSA_CLIENT_TLS_KEY: *key
    healthcheck:
      test: [CMD, balsa-ready, '${BALSA_HOST}:${BALSA_CLIENT_PORT:-7001}']
      interval: 2s
      timeout: 3s
      start_period: 60s
      retries: 3
    volumes: ['data:/data', '${BALSA_CERTS:-/dev/null}:/run/balsa-certs:ro']

volumes:
  data:
