# PostgreSQL with Patroni, both from Debian.
FROM debian:trixie-slim
RUN apt-get update \
  && apt-get install --yes --no-install-recommends postgresql patroni python3-etcd python3-psycopg2 \
  && rm -rf /var/lib/apt/lists/* /var/lib/postgresql/*
COPY patroni.yaml /etc/patroni.yaml
USER postgres
ENTRYPOINT ["patroni", "/etc/patroni.yaml"]
