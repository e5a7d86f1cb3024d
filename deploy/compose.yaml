# Two origins with an agent each, two edges, Prometheus and Grafana, on one machine:
#
#   export WEIR_ADMIN_TOKEN=$(openssl rand -hex 16) CLUSTER_KEY=$(openssl rand -base64 32)
#   docker compose -f deploy/compose.yaml up --build
#   ffplay -rtsp_transport tcp rtsp://localhost:8554/live/clock
#   ffplay -rtsp_transport tcp rtsp://localhost:8555/live/clock   # the other edge shares the pull
#   docker compose -f deploy/compose.yaml kill origin1            # viewers fail over to origin2
#   docker compose -f deploy/compose.yaml exec agent2 /weir agent -drain
#
# Grafana with a dashboard of the edges is at http://localhost:3000/, and Prometheus at http://localhost:9099/. The
# edges' dashboards are at http://localhost:9090/ and :9092/, with any user name and the admin token.

name: weir

services:
  # An ordinary RTSP server with a test pattern. Both origins encode identically, which failover requires.
  origin1: &origin
    image: bluenviron/mediamtx:1.9.3-ffmpeg
    volumes: ["./origin.yml:/mediamtx.yml:ro"]
    restart: unless-stopped
  origin2: *origin

  # An agent shares each origin's network, and reports its address, health and load to the edges. The origin needs
  # no change.
  agent1: &agent
    build: &weir
      context: ..
      dockerfile: deploy/Dockerfile
    network_mode: "service:origin1"
    depends_on: [origin1, edge1]
    command: ["agent", "-rtsp", "127.0.0.1:8554", "-probe", "rtsp=describe:/live/clock", "-cluster.name", "origin1"]
    environment: &cluster
      WEIR_CLUSTER_LISTEN: ":7946"
      WEIR_CLUSTER_JOIN: "edge1 edge2"
      WEIR_CLUSTER_KEY_FILE: "/run/cluster.keys"
    configs: &keys
      - source: cluster-keys
        target: /run/cluster.keys
    healthcheck: # the agent's admin API has its own port
      test: ["CMD", "/weir", "check", "-admin", "127.0.0.1:9091"]
    restart: unless-stopped
  agent2:
    <<: *agent
    network_mode: "service:origin2"
    depends_on: [origin2, edge1]
    command: ["agent", "-rtsp", "127.0.0.1:8554", "-probe", "rtsp=describe:/live/clock", "-cluster.name", "origin2"]

  # The edges have no -origin: they discover the origins through the agents.
  edge1: &edge
    build: *weir
    hostname: edge1 # the node name in the cluster
    # UDP is off, because its source address would not be the host's, so players fall back to TCP. It works with
    # network_mode: host. Empty values must be flags, because an empty environment variable counts as unset.
    command: ["-splitter.udp", "", "-passthrough.udp", ""]
    environment:
      <<: *cluster
      WEIR_ADMIN: ":9090"
      WEIR_ADMIN_TOKEN: "${WEIR_ADMIN_TOKEN:?set it to the password of the dashboard}"
      WEIR_DRAIN_DELAY: "5s"
      WEIR_DRAIN_TIMEOUT: "1m"
    configs: *keys
    volumes: ["edge1-state:/home/nonroot"] # sources, bans and revocations
    stop_grace_period: 70s # drain notice plus timeout, plus a margin
    ports:
      - "8554:8554"
      - "8080:8080"
      - "127.0.0.1:9090:9090"
    restart: unless-stopped
  edge2:
    <<: *edge
    hostname: edge2
    volumes: ["edge2-state:/home/nonroot"]
    ports:
      - "8555:8554"
      - "8081:8080"
      - "127.0.0.1:9092:9090"

  # Prometheus collects the metrics of both edges, and Grafana draws them.
  prometheus:
    image: prom/prometheus:v3.5.0
    volumes:
      - "./monitoring/prometheus.yml:/etc/prometheus/prometheus.yml:ro"
      - "./monitoring/alerts.yml:/etc/prometheus/alerts.yml:ro"
    configs: [{source: admin-token, target: /etc/prometheus/admin-token}]
    ports: ["127.0.0.1:9099:9090"]
    restart: unless-stopped
  grafana:
    image: grafana/grafana:12.1.0
    environment: # opens with the dashboard, without a login
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: "/etc/grafana/weir/dashboard.json"
    volumes:
      - "./monitoring/datasource.yml:/etc/grafana/provisioning/datasources/weir.yml:ro"
      - "./monitoring/dashboards.yml:/etc/grafana/provisioning/dashboards/weir.yml:ro"
      - "./monitoring/dashboard.json:/etc/grafana/weir/dashboard.json:ro"
    ports: ["127.0.0.1:3000:3000"]
    restart: unless-stopped

volumes:
  edge1-state:
  edge2-state:

configs:
  cluster-keys: # any node with this key can join the cluster
    content: "${CLUSTER_KEY:?set it to the output of openssl rand -base64 32}"
  admin-token:
    content: "${WEIR_ADMIN_TOKEN:?}"
