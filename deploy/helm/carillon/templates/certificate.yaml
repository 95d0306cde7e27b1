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
    {{- range list (include "carillon.name" .) (printf "%s-ready" (include "carillon.name" .)) }}
    - {{ . }}
    - {{ . }}.{{ $.Release.Namespace }}
    - {{ . }}.{{ $.Release.Namespace }}.svc
    - {{ . }}.{{ $.Release.Namespace }}.svc.cluster.local
    {{- end }}
  privateKey:
    algorithm: ECDSA
    rotationPolicy: Always
  issuerRef:
    kind: {{ .Values.tls.issuer.kind }}
    name: {{ .Values.tls.issuer.name }}
{{- end }}
