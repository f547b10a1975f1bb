# Three nodes on one host. controlplane/pollux/docs/installing.md explains this file.
#
#   docker compose up --detach
#
# No start formats a volume. For a new cluster, do that once:
#
#   ID=$(docker compose exec -T pollux-1 pollux random-uuid)
#   for n in 1 2 3; do docker compose exec -T pollux-$n pollux format --cluster-id "$ID"; done
#
# Clients on the host connect to 127.0.0.1:9092, and other containers to pollux-1:19092.
#
# The nodes share the host's CPUs. For low latency, give each its own with CPUSET_1, CPUSET_2 and CPUSET_3, such as 0-1.
# Do not set `cpus` instead: containers do not see each other's choice, so all would pin the same few CPUs.
name: pollux

x-node: &node
  image: localhost/pollux:0.4.0
  pull_policy: never
  command: [start, --wait-for-format]
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck:
    test: [CMD, pollux, cluster, health]
    interval: 10s
    start_period: 30s

x-settings: &settings
  KAFKA_LISTENERS: INTERNAL://:19092,HOST://:9092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS: pollux-1:9093,pollux-2:9093,pollux-3:9093
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  # For commands such as `docker compose exec pollux-1 pollux topic list`.
  POLLUX_BOOTSTRAP_SERVER: 127.0.0.1:19092
  # Only `pollux format` reads this. Several clusters may use the same directory ids.
  POLLUX_INITIAL_CONTROLLERS: "\
    1@pollux-1:9093:4gh6AHcKTDqpPM7GEqNJog,\
    2@pollux-2:9093:OIzrpzKKStGGB_ub3k5vCw,\
    3@pollux-3:9093:8jbDq55USn6Vc4NVvnJNQw"

services:
  pollux-1:
    <<: *node
    hostname: pollux-1
    cpuset: "${CPUSET_1:-}"
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://pollux-1:19092,HOST://127.0.0.1:9092
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9644:9644"]
    volumes: ["data-1:/var/lib/pollux"]

  pollux-2:
    <<: *node
    hostname: pollux-2
    cpuset: "${CPUSET_2:-}"
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://pollux-2:19092,HOST://127.0.0.1:9093
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:9645:9644"]
    volumes: ["data-2:/var/lib/pollux"]

  pollux-3:
    <<: *node
    hostname: pollux-3
    cpuset: "${CPUSET_3:-}"
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://pollux-3:19092,HOST://127.0.0.1:9094
    ports: ["127.0.0.1:9094:9092", "127.0.0.1:9646:9644"]
    volumes: ["data-3:/var/lib/pollux"]

volumes:
  data-1:
  data-2:
  data-3:
