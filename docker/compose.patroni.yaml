# Highly available PostgreSQL with Patroni, using the three nodes of docker-compose.yaml in place of etcd:
#   docker compose -f docker-compose.yaml -f docker/compose.patroni.yaml up -d --build --wait
#   docker compose exec db1 patronictl -c /etc/patroni.yaml list       shows the leader
#   docker compose kill db1 n1                                         and watch both survive
# To reach the leader, connect to the database port of the node whose http://…:8008/primary returns 200.

x-db: &db
  build: docker/patroni
  restart: unless-stopped
  depends_on:
    n1: { condition: service_healthy }
    n2: { condition: service_healthy }
    n3: { condition: service_healthy }
  healthcheck:
    test: ['CMD-SHELL', 'pg_isready --host /tmp']
    interval: 2s
    retries: 60

x-environment: &environment
  PATRONI_SCOPE: demo
  PATRONI_ETCD3_HOSTS: n1:7001,n2:7001,n3:7001
  PATRONI_RESTAPI_LISTEN: 0.0.0.0:8008
  PATRONI_POSTGRESQL_LISTEN: 0.0.0.0:5432
  PATRONI_SUPERUSER_USERNAME: postgres
  # These default passwords are for local testing only. Set your own.
  PATRONI_SUPERUSER_PASSWORD: ${POSTGRES_PASSWORD:-postgres}
  PATRONI_REPLICATION_USERNAME: replicator
  PATRONI_REPLICATION_PASSWORD: ${REPLICATION_PASSWORD:-replicator}

services:
  db1:
    <<: *db
    environment:
      <<: *environment
      PATRONI_NAME: db1
      PATRONI_RESTAPI_CONNECT_ADDRESS: db1:8008
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: db1:5432
    ports: ['127.0.0.1:5432:5432']
    volumes: ['db1:/var/lib/postgresql']
  db2:
    <<: *db
    environment:
      <<: *environment
      PATRONI_NAME: db2
      PATRONI_RESTAPI_CONNECT_ADDRESS: db2:8008
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: db2:5432
    ports: ['127.0.0.1:5433:5432']
    volumes: ['db2:/var/lib/postgresql']

volumes:
  db1:
  db2:
