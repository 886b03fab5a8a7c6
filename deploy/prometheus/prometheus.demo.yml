# Scrapes the three nodes of `npm start`. How to use it: docs/how-to/monitor.md
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files:
  - rules/*.yml

scrape_configs:
  - job_name: anneal
    static_configs:
      - targets: ['127.0.0.1:8801', '127.0.0.1:8802', '127.0.0.1:8803']
