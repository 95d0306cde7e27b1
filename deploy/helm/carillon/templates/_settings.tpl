{{- /* The file carillon.toml. */ -}}
{{- define "carillon.config" -}}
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
{{- end }}

{{- /* The values in that file which a node reads only at its start. */ -}}
{{- define "carillon.settingsOfTheStart" -}}
{{- $settings := merge (dict "listen" .Values.listen "drain-ms" .Values.drainMs) .Values.settings }}
{{- range .Files.Get "live-settings.yaml" | fromYamlArray }}
{{- $_ := unset $settings . }}
{{- end }}
{{- toJson $settings }}
{{- end }}

{{- /* The variables of a node. */ -}}
{{- define "carillon.env" -}}
- name: CARILLON_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
- name: CARILLON_ADVERTISE_ADDR
  value: $(CARILLON_NAME).{{ include "carillon.name" . }}-peers:7379
- name: CARILLON_ADMIN_TOKEN_FILE
  value: /etc/carillon/secrets/admin-token
- name: CARILLON_MACHINE
  valueFrom:
    fieldRef:
      fieldPath: spec.nodeName
- name: CARILLON_PREVIOUS_CLUSTER_SECRET_FILE
  value: /etc/carillon/secrets/previous-cluster-secret
- name: CARILLON_APP_PASSWORD_FILE
  value: /etc/carillon/secrets/app-password
- name: CARILLON_PREVIOUS_APP_PASSWORD_FILE
  value: /etc/carillon/secrets/previous-app-password
- name: CARILLON_METRICS_ALLOW_ANONYMOUS
  value: "true"
{{- if include "carillon.linkSecret" . }}
- name: CARILLON_LINK_CERT_FILE
  value: /etc/carillon/link/tls.crt
- name: CARILLON_LINK_KEY_FILE
  value: /etc/carillon/link/tls.key
{{- end }}
{{- if .Values.tls.secret }}
- name: CARILLON_TLS_ADDR
  value: {{ printf "%s:6379" .Values.listen | quote }}
- name: CARILLON_TLS_ONLY
  value: "true"
- name: CARILLON_TLS_CERT_FILE
  value: /etc/carillon/tls/tls.crt
- name: CARILLON_TLS_KEY_FILE
  value: /etc/carillon/tls/tls.key
{{- end }}
{{- if .Values.discovery.enabled }}
- name: POD_NAMESPACE
  valueFrom:
    fieldRef:
      fieldPath: metadata.namespace
- name: CARILLON_ANNOUNCE_CLIENT_ADDR
  value: {{ include "carillon.name" . }}.$(POD_NAMESPACE).svc
- name: CARILLON_CLUSTER_FACADE
  value: "true"
- name: CARILLON_SENTINEL_ADDR
  value: {{ printf "%s:26379" .Values.listen | quote }}
{{- end }}
{{- if .Values.storage.inMemory }}
- name: CARILLON_EPHEMERAL
  value: "true"
{{- end }}
{{- end }}
