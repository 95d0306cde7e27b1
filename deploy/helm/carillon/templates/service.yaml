apiVersion: v1
kind: Service
metadata:
  name: {{ include "carillon.name" . }}
  labels:
    {{- include "carillon.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  ports:
    - name: redis
      port: 6379
      targetPort: redis
      appProtocol: redis
    {{- if .Values.discovery.enabled }}
    - name: sentinel
      port: 26379
      targetPort: sentinel
    {{- end }}
  selector:
    {{- include "carillon.selector" . | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "carillon.name" . }}-ready
  labels:
    {{- include "carillon.labels" . | nindent 4 }}
spec:
  clusterIP: None
  ports:
    - name: redis
      port: 6379
      targetPort: redis
      appProtocol: redis
  selector:
    {{- include "carillon.selector" . | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "carillon.name" . }}-peers
  labels:
    {{- include "carillon.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  ports:
    - name: peer
      port: 7379
      protocol: UDP
      targetPort: peer
    - name: admin
      port: 9379
      targetPort: admin
  selector:
    {{- include "carillon.selector" . | nindent 4 }}
