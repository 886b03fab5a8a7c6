# Scrapes the nodes of docker-compose.secure.yml over HTTPS, with a token.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - rules/*.yml

scrape_configs:
  - job_name: anneal
    scheme: https
    tls_config:
      ca_file: /scrape/ca.crt
    authorization:
      credentials_file: /scrape/token
    static_configs:
      - targets: ['n1:8801', 'n2:8801', 'n3:8801', 'n4:8801', 'n5:8801']
