# The nodes of docker-compose.yml with TLS and tokens. The first start creates the certificates and secrets:
#   docker compose -f docker-compose.secure.yml up --detach --wait
# How to use it: docs/how-to/run-with-compose.md

x-client: &client
  ANNEAL_NODE: https://localhost:8801
  ANNEAL_CACERT: /credentials/ca.crt
  ANNEAL_TOKEN_FILE: /credentials/root-token

x-node: &node
  depends_on:
    setup:
      condition: service_completed_successfully
  environment:
    <<: *client
    ANNEAL_CLUSTER_SECRET_FILE: /credentials/cluster-secret
    ANNEAL_TLS__CERT: /credentials/node.crt
    ANNEAL_TLS__KEY: /credentials/node.key
    ANNEAL_TLS__CA: /credentials/ca.crt
    ANNEAL_HTTP__AUTH__ROOT_TOKEN_FILE: /credentials/root-token
    ANNEAL_HTTP__AUTH__OPEN: 'false'
  healthcheck:
    test:
      - CMD
      - wget
      - --no-verbose
      - --no-proxy
      - --tries=1
      - --timeout=4
      - --output-document=-
      - --ca-certificate=/credentials/ca.crt
      - https://localhost:8801/readyz
  volumes:
    - credentials:/credentials:ro

# Root owns the new volumes, and the group of the nodes may read what the job writes.
x-job: &job
  image: ${ANNEAL_IMAGE:-anneal:local}
  pull_policy: never
  user: '0:1000'
  read_only: true
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true

services:
  # Runs at every `up`. It keeps the CA and the secrets, and renews the certificate for another year.
  setup:
    <<: *job
    # docker-compose 1.29 needs this image before it builds that of n1. Two builds of one tag may fail, so it has its own.
    image: ${ANNEAL_IMAGE:-anneal:local-setup}
    build:
      context: .
      dockerfile: deploy/Dockerfile
    pull_policy: if_not_present
    network_mode: none
    environment:
      HOSTS: n1,n2,n3,n4,n5,n6,${PUBLISH_ADDRESS:-127.0.0.1},${PUBLISH_NAMES:-localhost}
    entrypoint:
      - sh
      - -ec
      - |
        umask 027
        anneal cert create --dir /authority --renew "node=$$HOSTS"
        install -m 640 /authority/ca.crt /authority/node.crt /authority/node.key /credentials
        cd /credentials
        for name in cluster-secret root-token; do
          [ -s $$name ] || { head -c 32 /dev/urandom | base64 > new && mv new $$name; }
        done
    volumes:
      # No other container gets the key of the CA.
      - authority:/authority
      - credentials:/credentials

  n1:
    <<: *node
    extends: { file: docker-compose.yml, service: n1 }
  n2:
    <<: *node
    extends: { file: docker-compose.yml, service: n2 }
  n3:
    <<: *node
    extends: { file: docker-compose.yml, service: n3 }
  n4:
    <<: *node
    extends: { file: docker-compose.yml, service: n4 }
  n5:
    <<: *node
    extends: { file: docker-compose.yml, service: n5 }
  n6:
    <<: *node
    extends: { file: docker-compose.yml, service: n6 }

  # Gives Prometheus a token with the role metrics. It keeps an earlier token while the cluster's feature level lacks that role.
  scrape-token:
    <<: *job
    profiles:
      - monitoring
    depends_on:
      n1:
        condition: service_healthy
    environment:
      <<: *client
      ANNEAL_NODE: https://n1:8801
    entrypoint:
      - sh
      - -ec
      - |
        cd /scrape
        install -m 644 /credentials/ca.crt .
        if [ ! -e has-role ] && anneal token create "prometheus-$$(date +%s)" --role metrics > new; then
          mv new token
          : > has-role
        fi
        [ -s token ]
    volumes:
      - credentials:/credentials:ro
      - scrape:/scrape

  prometheus:
    extends: { file: docker-compose.yml, service: prometheus }
    depends_on:
      scrape-token:
        condition: service_completed_successfully
    command:
      - --config.file=/etc/prometheus/prometheus.secure.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=15d
    volumes:
      - scrape:/scrape:ro

  grafana:
    extends: { file: docker-compose.yml, service: grafana }

secrets:
  # The services of docker-compose.yml mount this file. These nodes do not read it.
  cluster_secret:
    file: ./deploy/secrets/published-secret

volumes:
  authority:
  credentials:
  scrape:
  n1:
  n2:
  n3:
  n4:
  n5:
  n6:
  backups:
  prometheus:
  grafana:
