{{- include "carillon.check" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "carillon.name" . }}
  labels:
    {{- include "carillon.labels" . | nindent 4 }}
data:
  carillon.toml: |
    client-addr = "{{ .Values.listen }}:6379"
    password-file = "/etc/carillon/secrets/password"
    previous-password-file = "/etc/carillon/secrets/previous-password"
    admin-addr = "{{ .Values.listen }}:9379"
    admin-token-file = "/etc/carillon/secrets/admin-token"
    peer-addr = "{{ .Values.listen }}:7379"
    peers = ["{{ include "carillon.name" . }}-peers:7379"]
    cluster-secret-file = "/etc/carillon/secrets/cluster-secret"
    {{- /* With 1, a new pod that cannot reach the first one would form an empty cluster of its own. */}}
    expect = {{ if eq (int .Values.expect) 1 }}{{ .Values.replicas }}{{ else }}{{ .Values.expect }}{{ end }}
    data-dir = "/var/lib/carillon/data"
    drain-ms = {{ int .Values.drainMs }}
    {{- range $name, $value := merge (dict) .Values.settings (dict "log-format" "json") }}
    {{ $name }} = {{ if kindIs "float64" $value }}{{ int64 $value }}{{ else }}{{ toJson $value }}{{ end }}
    {{- end }}
