# docker compose -f compose.yaml -f compose.monitoring.yaml up: the broker of compose.yaml, watched.
# Grafana is on http://localhost:3000 with the dashboard of docs/ and no login, Prometheus with the alerts of docs/ on http://localhost:9090.
#
# Prometheus scrapes with QWERQ_AUTH_TOKEN. To give it only read access, set PROMETHEUS_QWERQ_TOKEN to the secret that
# `qwer-q token create prometheus --look '*'` prints. This file needs Compose 2.23.1 or later.
services:
  prometheus:
    image: prom/prometheus:v3.5.0
    ports:
      - "127.0.0.1:9090:9090"
    volumes:
      - ./docs/monitoring/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./docs/alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus-data:/prometheus
    configs:
      - source: qwerq-token
        target: /etc/prometheus/qwerq-token
    restart: unless-stopped
  grafana:
    image: grafana/grafana:12.1.0
    ports:
      - "127.0.0.1:3000:3000"
    environment:
      # It is published on loopback only. With a login, take these two away.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /var/lib/grafana/dashboards/qwer-q.json
    volumes:
      - ./docs/monitoring/grafana/datasource.yml:/etc/grafana/provisioning/datasources/qwer-q.yml:ro
      - ./docs/monitoring/grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/qwer-q.yml:ro
      - ./docs/grafana-dashboard.json:/var/lib/grafana/dashboards/qwer-q.json:ro
      - grafana-data:/var/lib/grafana
    depends_on:
      - prometheus
    restart: unless-stopped
configs:
  qwerq-token:
    # Compose refuses empty content. A broker without tokens ignores the placeholder.
    content: ${PROMETHEUS_QWERQ_TOKEN:-${QWERQ_AUTH_TOKEN:-none}}
volumes:
  prometheus-data:
  grafana-data:
