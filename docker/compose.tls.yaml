# Adds TLS to the cluster in docker-compose.yaml. Certificates are created on the first start and renewed on later ones:
#   docker compose -f docker-compose.yaml -f docker/compose.tls.yaml up -d --build --wait
#   docker compose -f docker-compose.yaml -f docker/compose.tls.yaml exec n1 balsa status          from inside a container
#   docker compose -f docker-compose.yaml -f docker/compose.tls.yaml cp certs:/certs certs         for clients on the host
#   node dist/cli/main.js status --tls-ca certs/ca.crt --tls-cert certs/client-root.crt --tls-key certs/client-root.key

x-tls: &tls
  BALSA_INSECURE: 'off'
  BALSA_SERVER_TLS_CA: /certs/ca.crt
  BALSA_SERVER_TLS_CRL: /certs/ca.crl
  BALSA_SERVER_TLS_CLIENT_AUTH: 'on'
  BALSA_PEER_TLS_CA: /certs/ca.crt
  BALSA_PEER_TLS_CRL: /certs/ca.crl
  # For the health check, which has no certificate.
  BALSA_HEALTH_LISTEN: 127.0.0.1:9001
  # Inside a container, the `balsa` CLI presents the node's certificate.
  BALSA_CLIENT_TLS_CA: /certs/ca.crt

x-node: &node
  depends_on: { certs: { condition: service_completed_successfully } }

services:
  # Runs as root, so that the nodes can read their own keys but not the CA's.
  certs:
    build: .
    user: root
    entrypoint: [sh, -ec]
    command:
      - |
        cd /certs
        balsa certs init --dir . --node n1 --node n2 --node n3 --client root
        balsa certs renew --dir .
        chown node n1.key n2.key n3.key
    network_mode: none
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    cap_add: [CHOWN]
    security_opt: ['no-new-privileges:true']
    healthcheck: { disable: true }
    volumes: ['certs:/certs']
  n1:
    <<: *node
    environment:
      <<: *tls
      BALSA_SERVER_TLS_CERT: /certs/n1.crt
      BALSA_SERVER_TLS_KEY: /certs/n1.key
      BALSA_PEER_TLS_CERT: /certs/n1.crt
      BALSA_PEER_TLS_KEY: /certs/n1.key
      BALSA_CLIENT_TLS_CERT: /certs/n1.crt
      BALSA_CLIENT_TLS_KEY: /certs/n1.key
    volumes: ['certs:/certs:ro']
  n2:
    <<: *node
    environment:
      <<: *tls
      BALSA_SERVER_TLS_CERT: /certs/n2.crt
      BALSA_SERVER_TLS_KEY: /certs/n2.key
      BALSA_PEER_TLS_CERT: /certs/n2.crt
      BALSA_PEER_TLS_KEY: /certs/n2.key
      BALSA_CLIENT_TLS_CERT: /certs/n2.crt
      BALSA_CLIENT_TLS_KEY: /certs/n2.key
    volumes: ['certs:/certs:ro']
  n3:
    <<: *node
    environment:
      <<: *tls
      BALSA_SERVER_TLS_CERT: /certs/n3.crt
      BALSA_SERVER_TLS_KEY: /certs/n3.key
      BALSA_PEER_TLS_CERT: /certs/n3.crt
      BALSA_PEER_TLS_KEY: /certs/n3.key
      BALSA_CLIENT_TLS_CERT: /certs/n3.crt
      BALSA_CLIENT_TLS_KEY: /certs/n3.key
    volumes: ['certs:/certs:ro']

volumes:
  certs:
