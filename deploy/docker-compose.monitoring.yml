# Prometheus and Grafana for the three nodes:
#   docker compose -f deploy/docker-compose.yml -f deploy/docker-compose.monitoring.yml up --build --wait
# Grafana is at http://127.0.0.1:3000 and shows the dashboard to everybody on this machine; Prometheus at
# http://127.0.0.1:9090, with the alerts at /alerts.
services:
  prometheus:
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    command: ["--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"]
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./monitoring/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./monitoring/alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus:/prometheus

  grafana:
    image: grafana/grafana:12.1.0
    restart: unless-stopped
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/flashkv/dashboard.json
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: "false"
      GF_NEWS_NEWS_FEED_ENABLED: "false"
      GF_PLUGINS_PREINSTALL_DISABLED: "true"
      GF_PLUGINS_PUBLIC_KEY_RETRIEVAL_DISABLED: "true"
      GF_SECURITY_DISABLE_GRAVATAR: "true"
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./monitoring/datasources.yml:/etc/grafana/provisioning/datasources/flashkv.yml:ro
      - ./monitoring/dashboards.yml:/etc/grafana/provisioning/dashboards/flashkv.yml:ro
      - ./monitoring/dashboard.json:/etc/grafana/flashkv/dashboard.json:ro
      - grafana:/var/lib/grafana

volumes:
  prometheus:
  grafana:
