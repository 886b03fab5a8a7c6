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
