{{- if .Values.tls.issuer.name }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "carillon.name" . }}
  labels:
    {{- include "carillon.labels" . | nindent 4 }}
spec:
  secretName: {{ .Values.tls.secret }}
  dnsNames:
    - {{ include "carillon.name" . }}
    - {{ include "carillon.name" . }}.{{ .Release.Namespace }}
    - {{ include "carillon.name" . }}.{{ .Release.Namespace }}.svc
    - {{ include "carillon.name" . }}.{{ .Release.Namespace }}.svc.cluster.local
  privateKey:
    algorithm: ECDSA
    rotationPolicy: Always
  issuerRef:
    kind: {{ .Values.tls.issuer.kind }}
    name: {{ .Values.tls.issuer.name }}
{{- end }}
