{{- if (.Values.local).enabled }}
{{- $name := printf "%s-local" (include "carillon.name" .) }}
{{- with include "carillon.local.tlsSecret" . }}
{{- $keys := get (lookup "v1" "Secret" $.Release.Namespace . | default dict) "data" }}
{{- if and $keys (not (hasKey $keys "ca.crt")) }}
{{- fail (printf "the Secret '%s' has no key ca.crt, so the sidecars could not start; add the certificate of its authority" .) }}
{{- end }}
{{- end }}
{{- if and .Values.local.createPriorityClass (not .Values.local.priorityClassName) }}
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: {{ include "carillon.local.priorityClass" . }}
  labels:
    {{- include "carillon.local.labels" . | nindent 4 }}
value: 1000000000
preemptionPolicy: Never
description: No pod preempts a sidecar of Carillon, and a sidecar preempts none.
---
{{- end }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "carillon.local.labels" . | nindent 4 }}
  annotations:
    checksum/pod: {{ include "carillon.local.checksum" . }}
spec:
  minReadySeconds: 10
  selector:
    matchLabels:
      {{- include "carillon.local.selector" . | nindent 6 }}
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 100%
      maxUnavailable: 0
  template:
    {{- include "carillon.local.pod" (dict "root" . "image" (include "carillon.local.image" .)) | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "carillon.local.labels" . | nindent 4 }}
spec:
  internalTrafficPolicy: Local
  ports:
    - name: redis
      port: 6379
      targetPort: redis
      appProtocol: redis
  selector:
    {{- include "carillon.local.selector" . | nindent 4 }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "carillon.local.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "carillon.local.selector" . | nindent 6 }}
  policyTypes:
    - Ingress
  ingress:
    - from:
        {{- toYaml .Values.networkPolicy.clients | nindent 8 }}
      ports:
        - port: redis
    {{- if .Values.monitoring.enabled }}
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ .Values.monitoring.namespace }}
      ports:
        - port: carillon-admin
    {{- end }}
    {{- with .Values.networkPolicy.operators }}
    - from:
        {{- toYaml . | nindent 8 }}
      ports:
        - port: carillon-admin
    {{- end }}
    {{- with .Values.networkPolicy.ingress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
{{- end }}
