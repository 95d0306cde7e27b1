{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "carillon.name" . }}
  labels:
    {{- include "carillon.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "carillon.selector" . | nindent 6 }}
  policyTypes:
    - Ingress
    - Egress
  ingress:
    - from:
        {{- toYaml .Values.networkPolicy.clients | nindent 8 }}
        {{- if not (has (dict "podSelector" dict) .Values.networkPolicy.clients) }}
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: carillon-test
              app.kubernetes.io/instance: {{ include "carillon.instance" . }}
        {{- if (.Values.local).enabled }}
        - podSelector:
            matchLabels:
              {{- include "carillon.local.selector" . | nindent 14 }}
        {{- end }}
        {{- end }}
      ports:
        - port: redis
        {{- if .Values.discovery.enabled }}
        - port: sentinel
        {{- end }}
    - from:
        - podSelector:
            matchLabels:
              {{- include "carillon.selector" . | nindent 14 }}
      ports:
        - port: peer
          protocol: UDP
    {{- if .Values.monitoring.enabled }}
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ .Values.monitoring.namespace }}
      ports:
        - port: admin
    {{- end }}
    {{- with .Values.networkPolicy.operators }}
    - from:
        {{- toYaml . | nindent 8 }}
      ports:
        - port: admin
    {{- end }}
    {{- with .Values.networkPolicy.ingress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  egress:
    - to:
        - podSelector:
            matchLabels:
              {{- include "carillon.selector" . | nindent 14 }}
      ports:
        - port: peer
          protocol: UDP
    - ports:
        - port: 53
          protocol: UDP
        - port: 53
          protocol: TCP
        - port: 5353
          protocol: UDP
        - port: 5353
          protocol: TCP
    {{- with .Values.networkPolicy.egress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
