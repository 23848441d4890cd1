apiVersion: 1
providers:
  - name: Balsa
    type: file
    options:
      path: /etc/grafana/dashboards
