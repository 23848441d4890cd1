# Settings shared by all database nodes. The rest come from the environment in compose.patroni.yaml.
bootstrap:
  dcs:
    ttl: 20
    loop_wait: 5
    retry_timeout: 5
    postgresql:
      use_pg_rewind: true
  initdb: [{ encoding: UTF8 }, data-checksums]
postgresql:
  data_dir: /var/lib/postgresql/data
  bin_dir: /usr/lib/postgresql/17/bin
  parameters: { unix_socket_directories: /tmp }
  pg_hba:
    - local all all trust
    - host all all all scram-sha-256
    - host replication replicator all scram-sha-256
