# A cluster of three nodes on one machine: docker compose -f compose.cluster.yaml up
# In production, give each node its own machine (docs/operations/clustering.md).
#
# Run commands in a node's container:
#   docker compose -f compose.cluster.yaml exec node1 qwer-q cluster status
#
# Clients on the host follow the leader if they list all three published ports:
# localhost:9876,localhost:9886,localhost:9896.
#
# Other machines can reach these ports, and without a token they can read and delete everything. Put
# QWERQ_AUTH_TOKEN into the file .env in this folder, or publish the ports only on loopback, as in
# 127.0.0.1:9876:9876.
x-token: &token
  QWERQ_AUTH_TOKEN: ${QWERQ_AUTH_TOKEN:-}
x-node: &node
  # Each service has its own image name, because Compose builds them in parallel and fails if two
  # export the same tag. They share the build cache.
  build:
    context: .
    args:
      PROFILE: dist
  pull_policy: build
  restart: unless-stopped
  # A node drains within 10 s of SIGTERM.
  stop_grace_period: 15s
services:
  node1:
    <<: *node
    image: qwer-q
    environment:
      <<: *token
      QWERQ_CLUSTER_NODE_ID: "1"
      QWERQ_CLUSTER_ADVERTISE: node1
      QWERQ_CLUSTER_BOOTSTRAP: "true"
      QWERQ_CLUSTER_PEERS: 2=node2:9878,3=node3:9878
    ports:
      - "9876:9876"
      - "9877:9877"
    volumes:
      - node1-data:/data
  node2:
    <<: *node
    environment:
      <<: *token
      QWERQ_CLUSTER_NODE_ID: "2"
      QWERQ_CLUSTER_ADVERTISE: node2
    ports:
      - "9886:9876"
      - "9887:9877"
    volumes:
      - node2-data:/data
  node3:
    <<: *node
    environment:
      <<: *token
      QWERQ_CLUSTER_NODE_ID: "3"
      QWERQ_CLUSTER_ADVERTISE: node3
    ports:
      - "9896:9876"
      - "9897:9877"
    volumes:
      - node3-data:/data
  # The command line for scripts: docker compose -f compose.cluster.yaml run --rm client cluster status
  client:
    <<: *node
    profiles: [client]
    restart: "no"
    environment:
      <<: *token
      QWERQ_BROKER: node1:9876,node2:9876,node3:9876
volumes:
  node1-data:
  node2-data:
  node3-data:
