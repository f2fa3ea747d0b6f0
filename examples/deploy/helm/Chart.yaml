apiVersion: v2
name: qwer-q
description: The typed, durable message queue QWER-Q, as one broker or a cluster of three nodes
type: application
version: 0.3.0
appVersion: "0.3.0"
# The number of a node is the label apps.kubernetes.io/pod-index, which came with 1.28.
kubeVersion: ">=1.28.0-0"
home: https://github.com/jonas/qwer-q
