# Three nodes in containers: docker compose -f deploy/docker-compose.yml up --build --wait
#
# From this machine, clients connect to 127.0.0.1:7001 to 7003, and Redis Cluster clients to 127.0.0.1:7301 to 7303.
# Containers on this network use node1:6379 to node3:6379, or port 6380. See docs/operating/install.md.
name: flashkv

x-node: &node
  image: flashkv
  # Unlike on-failure, this also restarts the nodes after a restart of the machine or the engine.
  restart: unless-stopped
  stop_grace_period: 15s
  # Each service has a volume at /tmp, where kvctl stages data for import, export and restore.
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-environment: &environment
  # For evaluation only: no TLS and no passwords. The ports are published only on this machine's loopback.
  KVNODE_INSECURE: "yes"
  KVNODE_CLUSTER: node1=node1:7379,node2=node2:7379,node3=node3:7379
  # With FLASHKV_JOIN=1 a node with an empty volume joins the running cluster. A node with data ignores it.
  KVNODE_JOIN: ${FLASHKV_JOIN:+node1:6379,node2:6379,node3:6379}
  # The three nodes share the machine's RAM. A container with a lower limit of its own uses all of that limit.
  KVNODE_MEMORY_LIMIT: ${FLASHKV_MEMORY_LIMIT:-30%}
  KVNODE_CLUSTER_CLIENT: 0.0.0.0:6380
  # The advertised addresses work only on the host. Clients in containers connect from these networks and get the nodes'
  # internal addresses instead.
  KVNODE_INTERNAL_CLIENTS: 127.0.0.0/8,${FLASHKV_NETWORK:-10.79.0}.128/25

services:
  node1:
    <<: *node
    # This service builds the image for all three.
    build:
      context: ..
      dockerfile: deploy/Dockerfile
      args: [KV_COMMIT]
    environment:
      <<: *environment
      KVNODE_NAME: node1
      KVNODE_ADVERTISE_CLIENT: 127.0.0.1:7001
      KVNODE_ADVERTISE_CLUSTER_CLIENT: 127.0.0.1:7301
    ports: ["127.0.0.1:7001:6379", "127.0.0.1:7201:8379", "127.0.0.1:7301:6380"]
    volumes: ["node1:/data", /tmp]

  node2:
    <<: *node
    pull_policy: never
    environment:
      <<: *environment
      KVNODE_NAME: node2
      KVNODE_ADVERTISE_CLIENT: 127.0.0.1:7002
      KVNODE_ADVERTISE_CLUSTER_CLIENT: 127.0.0.1:7302
    ports: ["127.0.0.1:7002:6379", "127.0.0.1:7202:8379", "127.0.0.1:7302:6380"]
    volumes: ["node2:/data", /tmp]

  node3:
    <<: *node
    pull_policy: never
    environment:
      <<: *environment
      KVNODE_NAME: node3
      KVNODE_ADVERTISE_CLIENT: 127.0.0.1:7003
      KVNODE_ADVERTISE_CLUSTER_CLIENT: 127.0.0.1:7303
    ports: ["127.0.0.1:7003:6379", "127.0.0.1:7203:8379", "127.0.0.1:7303:6380"]
    volumes: ["node3:/data", /tmp]

  # Splits database 0 over FLASHKV_SHARDS shards: docker compose run --rm shards
  shards:
    <<: *node
    profiles: [shards]
    pull_policy: never
    restart: "no"
    entrypoint: [flashkv-shards, "${FLASHKV_SHARDS:-3}", "3"]
    healthcheck: { disable: true }
    environment:
      KVCTL_NODES: node1:6379,node2:6379,node3:6379
    volumes: [/tmp]

  # Continuous backup, with --profile backup: to the volume `backup`, or to FLASHKV_ARCHIVE=s3://BUCKET/PREFIX.
  backup:
    <<: *node
    profiles: [backup]
    pull_policy: never
    # The archiver stops before the nodes, and ships the last writes.
    depends_on: [node1, node2, node3]
    stop_grace_period: 60s
    entrypoint: [kvctl]
    command: >-
      backup stream "${FLASHKV_ARCHIVE:-file:///data/archive}" --keep "${FLASHKV_KEEP:-7d}"
      ${FLASHKV_RECIPIENT:+--recipient "${FLASHKV_RECIPIENT:-}"}
    healthcheck: { disable: true }
    environment:
      KVCTL_NODES: node1:6379,node2:6379,node3:6379
      # Passed on from the environment of `docker compose`.
      AWS_ACCESS_KEY_ID:
      AWS_SECRET_ACCESS_KEY:
      AWS_SESSION_TOKEN:
      AWS_REGION:
      AWS_ENDPOINT_URL:
    volumes: ["backup:/data", /tmp]

volumes:
  backup:
  node1:
  node2:
  node3:

networks:
  default:
    ipam:
      # If this subnet is in use, choose another with FLASHKV_NETWORK=10.80.0. Containers get addresses in its upper
      # half. Connections through a published port come from the gateway's address, in the lower half.
      config:
        - subnet: ${FLASHKV_NETWORK:-10.79.0}.0/24
          ip_range: ${FLASHKV_NETWORK:-10.79.0}.128/25
          gateway: ${FLASHKV_NETWORK:-10.79.0}.1
