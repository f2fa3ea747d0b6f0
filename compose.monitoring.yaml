# Adds monitoring to compose.yaml: docker compose -f compose.yaml -f compose.monitoring.yaml up
# Grafana is at http://localhost:3000, without a login. Prometheus is at http://localhost:9090, with
# the alert rules from docs/alerts.yml.
#
# Prometheus scrapes with QWERQ_AUTH_TOKEN. To let it read only metrics, and no messages, set
# PROMETHEUS_QWERQ_TOKEN in .env to the secret that `qwer-q token create prometheus --monitor '*'` prints.
services:
  prometheus:
    image: prom/prometheus:v3.16.0
    ports:
      - "127.0.0.1:9090:9090"
    volumes:
      - ./docs/monitoring/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./docs/alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus-data:/prometheus
    environment:
      QWERQ_AUTH_TOKEN: ${QWERQ_AUTH_TOKEN:-}
      PROMETHEUS_QWERQ_TOKEN: ${PROMETHEUS_QWERQ_TOKEN:-}
    # Prometheus reads the token from a file, which Compose itself can write only from 2.23.1 on. A broker without tokens ignores `none`.
    entrypoint:
      - /bin/sh
      - -c
      - |
        printf %s "$${PROMETHEUS_QWERQ_TOKEN:-$${QWERQ_AUTH_TOKEN:-none}}" > /etc/prometheus/qwerq-token
        exec /bin/prometheus "$$@"
      - prometheus
    command: ["--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"]
    restart: unless-stopped
  grafana:
    image: grafana/grafana:13.3.2
    ports:
      - "127.0.0.1:3000:3000"
    environment:
      # Grafana is published only on loopback. To require a login, remove the next two variables.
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
volumes:
  prometheus-data:
  grafana-data:
