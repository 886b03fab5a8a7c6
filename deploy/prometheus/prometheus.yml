# Scrapes the nodes of docker-compose.yml by their service names.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files:
  - rules/*.yml

scrape_configs:
  - job_name: anneal
    static_configs:
      - targets: ['n1:8801', 'n2:8801', 'n3:8801', 'n4:8801', 'n5:8801']
    # n6 is a target only while its name resolves, so that a cluster of five has no target that is down.
    dns_sd_configs:
      - names: [n6]
        type: A
        port: 8801
        refresh_interval: 10s
    relabel_configs:
      - source_labels: [__meta_dns_name]
        regex: (.+)
        target_label: __address__
        replacement: $1:8801
