apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: carillon-local
  labels:
    app.kubernetes.io/name: carillon-local
    app.kubernetes.io/instance: carillon
value: 1000000000
preemptionPolicy: Never
description: No pod preempts a sidecar of Carillon, and a sidecar preempts none.
