{{- /*
Stops an upgrade that would take the majority. Kubernetes replaces pods from the highest number down, and waits only for
those that it has replaced: it neither looks at the others, nor at the PodDisruptionBudget.

An upgrade passes if it replaces no pod, if it begins with the sick pods, or if there is no majority to lose.
*/ -}}
{{- define "carillon.checkSpareNode" -}}
{{- $name := include "carillon.name" .root }}
{{- $release := .root.Release }}
{{- if and $release.IsUpgrade (ne (int .root.Values.insistOnRevision) $release.Revision) }}
{{- $live := lookup "apps/v1" "StatefulSet" $release.Namespace $name | default dict }}
{{- $nodes := dig "spec" "replicas" 0 $live | int }}
{{- $ready := dig "status" "readyReplicas" 0 $live | int }}
{{- $voters := min $nodes 5 }}
{{- $replacesPods := ne (dig "metadata" "annotations" "checksum/pod" "" $live) .checksum }}
{{- if and $replacesPods (lt $ready $nodes) (gt $ready (div $voters 2)) }}
{{- $sick := list }}
{{- $belowReady := list }}
{{- range until $nodes }}
{{- $podName := printf "%s-%d" $name . }}
{{- $isReady := false }}
{{- range dig "status" "conditions" list (lookup "v1" "Pod" $release.Namespace $podName | default dict) }}
{{- if eq .type "Ready" }}{{ $isReady = eq .status "True" }}{{ end }}
{{- end }}
{{- if $isReady }}{{ $belowReady = $sick }}{{ else }}{{ $sick = append $sick $podName }}{{ end }}
{{- end }}
{{- if and $belowReady (le (sub $voters (add1 (len $belowReady))) (div $voters 2)) }}
{{- fail (printf "no node can be spared: %d of %d are ready, but not %s. This upgrade would stop a ready one, and clients would wait until it is back. Mend that first; if the upgrade is the cure, add --set insistOnRevision=%d" $ready $nodes (join ", " $belowReady) $release.Revision) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
