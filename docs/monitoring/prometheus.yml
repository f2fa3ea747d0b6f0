# For compose.monitoring.yaml; elsewhere copy the job.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - /etc/prometheus/alerts.yml
scrape_configs:
  - job_name: qwer-q
    authorization:
      credentials_file: /etc/prometheus/qwerq-token
    static_configs:
      - targets: ["qwer-q:9877"]
