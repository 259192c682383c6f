# Prometheus for the nodes of deploy/docker-compose.yml, and a pattern for your own: see docs/operating/monitoring.md.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: flashkv
    static_configs:
      - targets: ["node1:8379", "node2:8379", "node3:8379"]
        # The alerts and the dashboard tell clusters apart by it.
        labels: { flashkv_cluster: flashkv }
    relabel_configs:
      - source_labels: [__address__]
        regex: "([^:]+):.*"
        target_label: instance
