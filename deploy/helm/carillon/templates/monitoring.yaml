{{- /* The files in ../monitoring are those of deploy/kustomize/components/monitoring, letter for letter. */ -}}
{{- if .Values.monitoring.enabled }}
{{- $name := include "carillon.name" . }}
{{- $labels := mergeOverwrite (include "carillon.labels" . | fromYaml) (.Values.monitoring.labels | default dict) }}
{{- $namespaces := .Values.monitoring.sidecarNamespaces }}
{{- if and $namespaces (.Values.local).enabled }}
{{- $namespaces = append $namespaces .Release.Namespace | uniq }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- toYaml $labels | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "carillon.selector" . | nindent 6 }}
  jobLabel: app.kubernetes.io/name
  targetLabels:
    - app.kubernetes.io/instance
  endpoints:
    - port: admin
      interval: 15s
      {{- /* Pods of the chart 0.3.0 need the token, so it stays for the upgrade that replaces them. */}}
      {{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
      {{- if and $live (not (contains "CARILLON_METRICS_ALLOW_ANONYMOUS" (toJson $live.spec.template))) }}
      authorization:
        credentials:
          name: {{ include "carillon.secret" . }}
          key: admin-token
      {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}-sidecars
  labels:
    {{- toYaml $labels | nindent 4 }}
spec:
  {{- with $namespaces }}
  namespaceSelector:
    matchNames: {{ toJson . }}
  {{- end }}
  selector: {}
  podMetricsEndpoints:
    - port: carillon-admin
      interval: 15s
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels:
    {{- toYaml $labels | nindent 4 }}
spec:
  {{- $rules := .Files.Get "monitoring/prometheusrule.yaml" | replace "data-carillon-" (printf "data-%s-" $name) }}
  {{- with $namespaces }}
  {{- $rules = $rules | replace "kube_pod_info{" (printf "kube_pod_info{namespace=~%q, " (join "|" .)) }}
  {{- $rules = $rules | replace "on (namespace) max_over_time(carillon_sidecar_for_host" "on () max_over_time(carillon_sidecar_for_host" }}
  {{- end }}
  {{- with .Values.monitoring.runbooks }}
  {{- $rules = $rules | replace "runbook: " (printf "runbook_url: %s/" (trimSuffix "/" .)) }}
  {{- end }}
  {{- toYaml (fromYaml $rules).spec | nindent 2 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels:
    {{- include "carillon.labels" . | nindent 4 }}
    grafana_dashboard: "1"
data:
  {{- $dashboard := .Files.Get "monitoring/dashboard.json" | replace "\"uid\": \"carillon\"" (printf "\"uid\": %s" (toJson $name)) }}
  carillon.json: {{ $dashboard | toJson }}
{{- end }}
