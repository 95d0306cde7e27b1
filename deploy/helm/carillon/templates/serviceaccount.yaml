apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "carillon.name" . }}
  labels:
    {{- include "carillon.labels" . | nindent 4 }}
automountServiceAccountToken: false
