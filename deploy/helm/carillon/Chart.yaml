apiVersion: v2
name: carillon
description: A pub/sub broker that takes the place of Redis behind Socket.IO, as a cluster that forms and heals by itself.
type: application
version: 0.4.0
appVersion: 0.4.0
# Needed for preStop with sleep, and for PodDisruptionBudgets with unhealthyPodEvictionPolicy.
kubeVersion: ">=1.30.0-0"
keywords:
  - socket.io
  - redis
  - pubsub
annotations:
  artifacthub.io/category: streaming-messaging
  # An upgrade leaves the sidecars of the hosts alone while this stays the same. Raise it in a release that they need.
  carillon/sidecar-revision: "1"
