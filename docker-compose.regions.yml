# Six nodes in two regions. How to use it: docs/how-to/run-in-several-regions.md
name: anneal-regions

# The same container as in docker-compose.yml, which explains it.
x-node: &node
  image: ${ANNEAL_IMAGE:-anneal:local}
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 300s
  init: true
  healthcheck:
    test:
      - CMD
      - wget
      - --no-verbose
      - --no-proxy
      - --tries=1
      - --timeout=4
      - --output-document=-
      - http://127.0.0.1:8801/readyz
    interval: 10s
    timeout: 5s
    retries: 3
    start_period: 60s
  secrets:
    - cluster_secret
  read_only: true
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true
  mem_limit: 1g
  pids_limit: 128
  ulimits:
    nofile:
      soft: 16384
      hard: 16384
  logging:
    driver: json-file
    options:
      max-size: 10m
      max-file: '3'

x-environment: &environment
  ANNEAL_CLUSTER_NAME: compose-regions
  ANNEAL_CLUSTER_SECRET_FILE: /run/secrets/cluster_secret
  ANNEAL_CLUSTER__EXPECTED_NODES: '6'
  # No tokens: every client that reaches a port may do anything. So the nodes refuse a PUBLISH_ADDRESS other than loopback,
  # unless you also set ANNEAL_HTTP__AUTH__OPEN=true.
  ANNEAL_NODE__PUBLISHED_ON: ${PUBLISH_ADDRESS:-127.0.0.1}
  ANNEAL_HTTP__AUTH__OPEN: ${ANNEAL_HTTP__AUTH__OPEN:-false}
  ANNEAL_HINTS__ENABLED: ${HINTS:-true}
  ANNEAL_LIMITS__MAX_CONNECTIONS: '10000'
  ANNEAL_SEEDS: eu1:9801,us1:9801
  ANNEAL_REPLICATION__REGIONS: eu=3,us=3
  ANNEAL_REPLICATION__R: local_quorum
  ANNEAL_REPLICATION__W: local_quorum

services:
  eu1:
    <<: *node
    build:
      context: .
      dockerfile: deploy/Dockerfile
    pull_policy: if_not_present
    hostname: eu1
    environment:
      <<: *environment
      ANNEAL_ID: eu1
      ANNEAL_REGION: eu
      ANNEAL_ZONE: a
    ports:
      - '${PUBLISH_ADDRESS:-127.0.0.1}:8811:8801'
    volumes:
      - eu1:/var/lib/anneal
      - backups:/backups

  eu2:
    <<: *node
    hostname: eu2
    environment:
      <<: *environment
      ANNEAL_ID: eu2
      ANNEAL_REGION: eu
      ANNEAL_ZONE: b
    ports:
      - '${PUBLISH_ADDRESS:-127.0.0.1}:8812:8801'
    volumes:
      - eu2:/var/lib/anneal
      - backups:/backups

  eu3:
    <<: *node
    hostname: eu3
    environment:
      <<: *environment
      ANNEAL_ID: eu3
      ANNEAL_REGION: eu
      ANNEAL_ZONE: c
    ports:
      - '${PUBLISH_ADDRESS:-127.0.0.1}:8813:8801'
    volumes:
      - eu3:/var/lib/anneal
      - backups:/backups

  us1:
    <<: *node
    hostname: us1
    environment:
      <<: *environment
      ANNEAL_ID: us1
      ANNEAL_REGION: us
      ANNEAL_ZONE: a
    ports:
      - '${PUBLISH_ADDRESS:-127.0.0.1}:8821:8801'
    volumes:
      - us1:/var/lib/anneal
      - backups:/backups

  us2:
    <<: *node
    hostname: us2
    environment:
      <<: *environment
      ANNEAL_ID: us2
      ANNEAL_REGION: us
      ANNEAL_ZONE: b
    ports:
      - '${PUBLISH_ADDRESS:-127.0.0.1}:8822:8801'
    volumes:
      - us2:/var/lib/anneal
      - backups:/backups

  us3:
    <<: *node
    hostname: us3
    environment:
      <<: *environment
      ANNEAL_ID: us3
      ANNEAL_REGION: us
      ANNEAL_ZONE: c
    ports:
      - '${PUBLISH_ADDRESS:-127.0.0.1}:8823:8801'
    volumes:
      - us3:/var/lib/anneal
      - backups:/backups

secrets:
  # The public default is safe only while nothing else can reach the nodes' network. Otherwise use your own file.
  cluster_secret:
    file: ${CLUSTER_SECRET_FILE:-./deploy/secrets/published-secret}

volumes:
  eu1:
  eu2:
  eu3:
  us1:
  us2:
  us3:
  # `down --volumes` deletes the backups with the data.
  backups:
