global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yaml]

scrape_configs:
  - job_name: balsa
    static_configs:
      - targets: ['n1:7001', 'n2:7001', 'n3:7001']
