apiVersion: v2
name: carillon-sidecar
description: A container for the pods of an application, which keeps its Redis connections open while Carillon's nodes fail.
type: library
version: 0.4.0
appVersion: 0.4.0
keywords:
  - socket.io
  - redis
  - pubsub
annotations:
  artifacthub.io/category: streaming-messaging
