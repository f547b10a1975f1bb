# Scrapes the three nodes of `pollux start --nodes 3`. Run `prometheus --config.file=prometheus.yml`.
# The manual is controlplane/pollux/docs/monitoring.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

# alerting:
#   alertmanagers:
#     - static_configs:
#         - targets: ["alertmanager:9093"]

scrape_configs:
  # Give each cluster its own job, with "pollux" in its name. List all nodes, also those that are only controllers.
  - job_name: pollux
    static_configs:
      - targets: ["127.0.0.1:9644", "127.0.0.1:9645", "127.0.0.1:9646"]

  # Name the address of `pollux backup run --continuous --metrics`, such as "127.0.0.1:9681". The alerts need the label.
  - job_name: pollux-backup
    static_configs:
      - targets: []
        labels: {component: backup}
