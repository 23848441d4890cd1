# Three nodes, monitored by Prometheus and Grafana:
#   docker compose -f deploy/monitoring/compose.yaml up -d --build --wait
# The dashboard is at http://127.0.0.1:3000, and the alerts are at http://127.0.0.1:9090/alerts.
# Neither requires a password, so their ports are published on loopback only.
name: balsa

include:
  - ../../docker-compose.yaml

services:
  prometheus:
    image: prom/prometheus:v3.5.0
    ports: ['127.0.0.1:9090:9090']
    volumes:
      - ./prometheus.yaml:/etc/prometheus/prometheus.yml:ro
      - ./alerts.yaml:/etc/prometheus/alerts.yaml:ro
  grafana:
    image: grafana/grafana:12.1.0
    ports: ['127.0.0.1:3000:3000']
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: 'true'
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: 'true'
      GF_ANALYTICS_REPORTING_ENABLED: 'false'
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/balsa.json
    volumes:
      - ./grafana/datasources.yaml:/etc/grafana/provisioning/datasources/balsa.yaml:ro
      - ./grafana/dashboards.yaml:/etc/grafana/provisioning/dashboards/balsa.yaml:ro
      - ./dashboard.json:/etc/grafana/dashboards/balsa.json:ro
