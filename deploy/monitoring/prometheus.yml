# Prometheus configuration for deploy/docker-compose.yml, and a template for your own. See docs/operating/monitoring.md.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: flashkv
    static_configs:
      - targets: ["node1:8379", "node2:8379", "node3:8379"]
        # The alerts and the dashboard identify a cluster by this label.
        labels: { flashkv_cluster: flashkv }
    relabel_configs:
      - source_labels: [__address__]
        regex: "([^:]+):.*"
        target_label: instance
