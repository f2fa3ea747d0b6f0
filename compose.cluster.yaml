# docker compose -f compose.cluster.yaml up: three nodes on one machine, to try a cluster (docs/operations/clustering.md). For data that matters the
# nodes belong on three machines.
#
# Clients on this machine reach the nodes at localhost:9876, :9886 and :9896, but are sent to the leader by the name that it advertises:
# run them in this network, as the service `client` shows, or map the three names to 127.0.0.1 and give every node a port of its own, the same
# inside and outside.
#
# Other machines can reach the ports: set QWERQ_AUTH_TOKEN where you start this, or write 127.0.0.1:9876:9876 and so on to keep them out.
# Without a token, anybody who reaches a port can read, publish and delete everything.
x-token: &token
  QWERQ_AUTH_TOKEN: ${QWERQ_AUTH_TOKEN:-}
x-node: &node
  image: qwer-q
  build: .
  pull_policy: build
  restart: unless-stopped
  # A node drains within 10 s of SIGTERM.
  stop_grace_period: 15s
services:
  node1:
    <<: *node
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
  # docker compose -f compose.cluster.yaml run --rm client cluster status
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
