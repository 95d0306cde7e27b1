{{- $name := include "carillon.name" . }}
{{- $existing := .Values.secret.existing }}
{{- $live := dict }}
{{- if eq (include "carillon.secret" .) $name }}
{{- $live = lookup "v1" "Secret" .Release.Namespace $name | default dict }}
{{- end }}
{{- $old := $live.data | default dict }}
{{- /* The chart 0.1.0 created the Secret without the policy. It stays in the release until it has one, or Helm would delete it. */}}
{{- $isOurs := hasPrefix (printf "%s-" .Chart.Name) (dig "metadata" "labels" "helm.sh/chart" "" $live) }}
{{- $isKept := dig "metadata" "annotations" "helm.sh/resource-policy" "" $live }}
{{- if or (not $existing) (and .Release.IsUpgrade $isOurs (not $isKept)) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels:
    {{- include "carillon.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
data:
  {{- if $existing }}
  {{- toYaml $old | nindent 2 }}
  {{- else }}
  {{- $given := dict "password" .Values.secret.password "app-password" .Values.secret.appPassword "cluster-secret" .Values.secret.clusterSecret "admin-token" .Values.secret.adminToken }}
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
  {{- with .Values.secret.previousAppPassword }}
  previous-app-password: {{ . | b64enc }}
  {{- end }}
  {{- with .Values.secret.previousClusterSecret }}
  previous-cluster-secret: {{ . | b64enc }}
  {{- end }}
  {{- end }}
{{- end }}
