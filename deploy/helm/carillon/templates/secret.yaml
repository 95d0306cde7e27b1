{{- if not .Values.secret.existing }}
{{- $name := include "carillon.name" . }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace $name | default dict).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels:
    {{- include "carillon.labels" . | nindent 4 }}
type: Opaque
data:
  {{- $given := dict "password" .Values.secret.password "cluster-secret" .Values.secret.clusterSecret "admin-token" .Values.secret.adminToken }}
  {{- range $key, $value := $given }}
  {{- if $value }}
  {{ $key }}: {{ $value | b64enc }}
  {{- else }}
  {{ $key }}: {{ get $old $key | default (randAlphaNum 48 | b64enc) }}
  {{- end }}
  {{- end }}
  {{- with .Values.secret.previousPassword }}
  previous-password: {{ . | b64enc }}
  {{- end }}
{{- end }}
