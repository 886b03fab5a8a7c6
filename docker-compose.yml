# Five nodes with equal shares of the data. How to use it: docs/how-to/run-with-compose.md
# Works with both Compose v2 and docker-compose 1.29.

x-node: &node
  image: ${ANNEAL_IMAGE:-anneal:local}
  pull_policy: never
  restart: unless-stopped
  # Must cover the drain (http.drainMs, 5 s) and the writing of the key filters, up to 4 GB for 2 TB of data.
  # A node that is killed while stopping needs crash recovery.
  stop_grace_period: 300s
  # Reaps health checks that timed out, and forwards signals that arrive before the node handles them.
  init: true
  # 503 means that the node does not know all members yet, has failed storage, or is stopping.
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
  # A node takes half of the limit as its budget, storage.memory. The page cache gets the rest.
  mem_limit: 1g
  pids_limit: 128
  ulimits:
    # Each connection (limits.maxConnections, below) and each open table needs one.
    # A rootless engine often cannot grant more than this. Above 200 GB a node, raise both to 524288.
    nofile:
      soft: 16384
      hard: 16384
  logging: &logging
    driver: json-file
    options:
      max-size: 10m
      max-file: '3'

x-environment: &environment
  ANNEAL_CLUSTER_NAME: compose
  ANNEAL_CLUSTER_SECRET_FILE: /run/secrets/cluster_secret
  # The cluster bootstraps when all five nodes can reach each other. After that, the number matters only to a node that starts empty.
  ANNEAL_CLUSTER__EXPECTED_NODES: ${EXPECTED_NODES:-5}
  # No tokens: every client that reaches a port may do anything. So the nodes refuse a PUBLISH_ADDRESS other than loopback,
  # unless you also set ANNEAL_HTTP__AUTH__OPEN=true.
  ANNEAL_NODE__PUBLISHED_ON: ${PUBLISH_ADDRESS:-127.0.0.1}
  ANNEAL_HTTP__AUTH__OPEN: ${ANNEAL_HTTP__AUTH__OPEN:-false}
  # With HINTS=false, only read repair and anti-entropy deliver the writes that a node has missed.
  ANNEAL_HINTS__ENABLED: ${HINTS:-true}
  ANNEAL_LIMITS__MAX_CONNECTIONS: '10000'
  ANNEAL_REDIS__LISTEN: 0.0.0.0:6379
  # The bytes per second that repair may use on each node. REPAIR_RATE=1KiB makes a small repair slow enough to watch.
  ANNEAL_REPAIR__MAX_BYTES_PER_SECOND: ${REPAIR_RATE:-1GiB}
  ANNEAL_SEEDS: n1:9801,n2:9801,n3:9801,n4:9801,n5:9801

# The nodes have no zones. Each of three zones would hold a full copy, so a node alone in its zone would hold twice as much.
services:
  n1:
    <<: *node
    # Only n1 builds the image that all nodes use, because BuildKit may refuse several builds of one tag at once.
    build:
      context: .
      dockerfile: deploy/Dockerfile
    pull_policy: if_not_present
    hostname: n1
    environment:
      <<: *environment
      ANNEAL_ID: n1
      # Set ADVERTISE_HOST if Redis clients reach the nodes under another host than 127.0.0.1.
      ANNEAL_REDIS__ADVERTISE: '${ADVERTISE_HOST:-127.0.0.1}:6381'
    ports:
      - '${PUBLISH_ADDRESS:-127.0.0.1}:8801:8801'
      - '${PUBLISH_ADDRESS:-127.0.0.1}:6381:6379'
    volumes:
      - n1:/var/lib/anneal
      - backups:/backups

  n2:
    <<: *node
    hostname: n2
    environment:
      <<: *environment
      ANNEAL_ID: n2
      ANNEAL_REDIS__ADVERTISE: '${ADVERTISE_HOST:-127.0.0.1}:6382'
    ports:
      - '${PUBLISH_ADDRESS:-127.0.0.1}:8802:8801'
      - '${PUBLISH_ADDRESS:-127.0.0.1}:6382:6379'
    volumes:
      - n2:/var/lib/anneal
      - backups:/backups

  n3:
    <<: *node
    hostname: n3
    environment:
      <<: *environment
      ANNEAL_ID: n3
      ANNEAL_REDIS__ADVERTISE: '${ADVERTISE_HOST:-127.0.0.1}:6383'
    ports:
      - '${PUBLISH_ADDRESS:-127.0.0.1}:8803:8801'
      - '${PUBLISH_ADDRESS:-127.0.0.1}:6383:6379'
    volumes:
      - n3:/var/lib/anneal
      - backups:/backups

  n4:
    <<: *node
    hostname: n4
    environment:
      <<: *environment
      ANNEAL_ID: n4
      ANNEAL_REDIS__ADVERTISE: '${ADVERTISE_HOST:-127.0.0.1}:6384'
    ports:
      - '${PUBLISH_ADDRESS:-127.0.0.1}:8804:8801'
      - '${PUBLISH_ADDRESS:-127.0.0.1}:6384:6379'
    volumes:
      - n4:/var/lib/anneal
      - backups:/backups

  n5:
    <<: *node
    hostname: n5
    environment:
      <<: *environment
      ANNEAL_ID: n5
      ANNEAL_REDIS__ADVERTISE: '${ADVERTISE_HOST:-127.0.0.1}:6385'
    ports:
      - '${PUBLISH_ADDRESS:-127.0.0.1}:8805:8801'
      - '${PUBLISH_ADDRESS:-127.0.0.1}:6385:6379'
    volumes:
      - n5:/var/lib/anneal
      - backups:/backups

  # A sixth node, which joins by itself: COMPOSE_PROFILES=n6 docker compose up --detach
  # It must leave the cluster before its container is removed for good.
  n6:
    <<: *node
    profiles:
      - n6
    hostname: n6
    environment:
      <<: *environment
      ANNEAL_ID: n6
      ANNEAL_CLUSTER__AUTO_JOIN: 'true'
      ANNEAL_REDIS__ADVERTISE: '${ADVERTISE_HOST:-127.0.0.1}:6386'
    ports:
      - '${PUBLISH_ADDRESS:-127.0.0.1}:8806:8801'
      - '${PUBLISH_ADDRESS:-127.0.0.1}:6386:6379'
    volumes:
      - n6:/var/lib/anneal
      - backups:/backups

  # Prometheus and Grafana have no login, so PUBLISH_ADDRESS does not apply to them.
  prometheus:
    image: prom/prometheus:v3.5.0
    profiles:
      - monitoring
    restart: unless-stopped
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=15d
    read_only: true
    cap_drop:
      - ALL
    security_opt:
      - no-new-privileges:true
    mem_limit: 1g
    logging: *logging
    ports:
      - '${MONITORING_ADDRESS:-127.0.0.1}:9090:9090'
    volumes:
      - ./deploy/prometheus:/etc/prometheus:ro
      - prometheus:/prometheus

  grafana:
    image: grafana/grafana:12.1.1
    profiles:
      - monitoring
    restart: unless-stopped
    environment:
      GF_PATHS_PROVISIONING: /etc/grafana/anneal/provisioning
      # Anonymous read-only access. There are no accounts.
      GF_AUTH_ANONYMOUS_ENABLED: 'true'
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_AUTH_DISABLE_LOGIN_FORM: 'true'
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: 'true'
      GF_ANALYTICS_REPORTING_ENABLED: 'false'
      GF_ANALYTICS_CHECK_FOR_UPDATES: 'false'
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: 'false'
    cap_drop:
      - ALL
    security_opt:
      - no-new-privileges:true
    mem_limit: 512m
    logging: *logging
    ports:
      - '${MONITORING_ADDRESS:-127.0.0.1}:3000:3000'
    volumes:
      - ./deploy/grafana:/etc/grafana/anneal:ro
      - grafana:/var/lib/grafana

secrets:
  # The public default is safe only while nothing else can reach the nodes' network. Otherwise use your own file.
  cluster_secret:
    file: ${CLUSTER_SECRET_FILE:-./deploy/secrets/published-secret}

volumes:
  n1:
  n2:
  n3:
  n4:
  n5:
  n6:
  # All nodes share the backups. `down --volumes` deletes them with the data, so copy them out first.
  backups:
  prometheus:
  grafana:
