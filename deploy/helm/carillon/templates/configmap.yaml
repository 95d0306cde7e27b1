{{- include "carillon.check" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "carillon.name" . }}
  labels:
    {{- include "carillon.labels" . | nindent 4 }}
data:
  carillon.toml: |
    {{- include "carillon.config" . | nindent 4 }}
