{{- /* Without an override it is the release's name, which the volumes and selectors of existing installations have. */ -}}
{{- define "carillon.instance" -}}
{{- if .Values.fullnameOverride }}
{{- .Values.fullnameOverride }}
{{- else if .Values.nameOverride }}
{{- printf "%s-%s" .Release.Name .Values.nameOverride }}
{{- else }}
{{- .Release.Name }}
{{- end }}
{{- end }}

{{- define "carillon.name" -}}
{{ include "carillon.instance" . | replace "." "-" | trunc 50 | trimSuffix "-" }}
{{- end }}

{{- define "carillon.selector" -}}
app.kubernetes.io/name: carillon
app.kubernetes.io/instance: {{ include "carillon.instance" . }}
{{- end }}

{{- /* Pods have only the selector's labels: otherwise each version of the chart would restart them. */ -}}
{{- define "carillon.labels" -}}
{{ include "carillon.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-" }}
{{- end }}

{{- define "carillon.secret" -}}
{{ .Values.secret.existing | default (include "carillon.name" .) }}
{{- end }}

{{- /* The Secret by which sidecars recognise the nodes; empty without one. An installation with its own cluster secret may be
rendered without lookup, and would get a new certificate each time. It gets one where lookups work. */ -}}
{{- define "carillon.linkSecret" -}}
{{- $name := printf "%s-link" (include "carillon.name" .) }}
{{- if .Values.secret.link }}
{{- .Values.secret.link }}
{{- else if or (not (or .Values.secret.existing .Values.secret.clusterSecret)) (lookup "v1" "ServiceAccount" .Release.Namespace "default") }}
{{- $name }}
{{- end }}
{{- end }}

{{- define "carillon.image" -}}
{{ .Values.image.repository }}{{ with .Values.image.digest }}@{{ . }}{{ else }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ end }}
{{- end }}

{{- /* Rejects values that would fail later. */ -}}
{{- define "carillon.check" -}}
{{- if gt (add (mul .Values.preStopSeconds 1000) .Values.drainMs) (sub (mul .Values.terminationGracePeriodSeconds 1000) 5000) }}
{{- fail "terminationGracePeriodSeconds must be at least 5 s more than preStopSeconds and drainMs together" }}
{{- end }}
{{- if and .Values.tls.issuer.name (not .Values.tls.secret) }}
{{- fail "tls.issuer needs tls.secret, the name of the Secret for the certificate" }}
{{- end }}
{{- /* An existing cluster may have been scaled down. */ -}}
{{- if and .Release.IsInstall (lt (int .Values.replicas) (int .Values.expect)) }}
{{- fail "replicas is below expect: a new cluster would wait for missing nodes for ever" }}
{{- end }}
{{- $instance := include "carillon.instance" . }}
{{- if and .Values.nameOverride (gt (len $instance) 50) }}
{{- fail (printf "the name '%s' has more than 50 characters; shorten nameOverride, or set fullnameOverride" $instance) }}
{{- end }}
{{- if not (regexMatch "^[a-z]" $instance) }}
{{- fail (printf "the release's name '%s' must start with a letter, because a Service gets this name" .Release.Name) }}
{{- end }}
{{- with .Values.secret }}
{{- if and .existing (or .password .previousPassword .appPassword .previousAppPassword .clusterSecret .previousClusterSecret .adminToken) }}
{{- fail "the chart does not change the Secret of secret.existing: set the values there" }}
{{- end }}
{{- end }}
{{- if and .Values.spread.zonesMin (ne .Values.spread.zones "DoNotSchedule") }}
{{- fail "spread.zonesMin works only with spread.zones: DoNotSchedule" }}
{{- end }}
{{- if and .Values.spread.hostsMin (ne .Values.spread.hosts "DoNotSchedule") }}
{{- fail "spread.hostsMin works only with spread.hosts: DoNotSchedule" }}
{{- end }}
{{- if regexMatch ":[^/]*$" .Values.image.repository }}
{{- fail "image.repository has a tag or a digest; set image.tag or image.digest instead" }}
{{- end }}
{{- end }}
