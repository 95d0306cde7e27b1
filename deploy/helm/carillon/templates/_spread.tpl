{{- /*
How the nodes are spread over hosts, as "rule" and "min". By default no host gets a majority, unless there are too few.
A running cluster changes to that only when its pods are apart already, because a volume may be tied to its host.
*/ -}}
{{- define "carillon.hostSpread" -}}
{{- if .Values.spread.hosts }}
{{- dict "rule" .Values.spread.hosts "min" .Values.spread.hostsMin | toYaml }}
{{- else if and (ge (int .Values.replicas) 3) (include "carillon.hasThreeHosts" .) }}
{{- dict "rule" "DoNotSchedule" "min" 3 | toYaml }}
{{- else }}
{{- dict "rule" "ScheduleAnyway" | toYaml }}
{{- end }}
{{- end }}

{{- /* Not empty if so, or if nothing can be looked up, as with Argo CD. Then not for a single node that grows, which must keep running. */ -}}
{{- define "carillon.hasThreeHosts" -}}
{{- $name := include "carillon.name" . }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $hosts := list }}
{{- if $live }}
{{- range $live.spec.template.spec.topologySpreadConstraints }}
{{- if and (eq .topologyKey "kubernetes.io/hostname") .minDomains }}required{{ end }}
{{- end }}
{{- range until (int $live.spec.replicas) }}
{{- $hosts = lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .) | dig "spec" "nodeName" "" | append $hosts }}
{{- end }}
{{- else }}
{{- range (lookup "v1" "Node" "" "").items }}
{{- if include "carillon.fitsHost" (dict "host" . "values" $.Values) }}
{{- $hosts = append $hosts .metadata.name }}
{{- end }}
{{- else }}
{{- if ge (int .Values.expect) 3 }}unknown{{ end }}
{{- end }}
{{- end }}
{{- if ge (compact $hosts | uniq | len) 3 }}found{{ end }}
{{- end }}

{{- /* Not empty if a host has the labels of nodeSelector, and no taint that keeps the nodes out. */ -}}
{{- define "carillon.fitsHost" -}}
{{- $fits := true }}
{{- range $key, $value := .values.nodeSelector }}
{{- if ne (get $.host.metadata.labels $key) (toString $value) }}{{ $fits = false }}{{ end }}
{{- end }}
{{- range $taint := .host.spec.taints }}
{{- $passes := eq $taint.effect "PreferNoSchedule" }}
{{- range $.values.tolerations }}
{{- if has (.key | default "") (list "" $taint.key) }}{{ $passes = true }}{{ end }}
{{- end }}
{{- $fits = and $fits $passes }}
{{- end }}
{{- if $fits }}fits{{ end }}
{{- end }}
