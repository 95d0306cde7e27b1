{{- /*
Keeps a cluster at three nodes or more. It never has fewer than three voters, so two nodes survive no failure, and one serves nobody.
With 0, all nodes only stop.

A rollback renders nothing, but runs the hooks of the revision to which it returns. Helm's error then has only the name of this pod.
*/ -}}
{{- $name := include "carillon.name" . }}
{{- $replicas := int .Values.replicas }}
{{- if has $replicas (list 1 2) }}
{{- $nodes := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | default dict | dig "spec" "replicas" 0 | int }}
{{- if and .Release.IsUpgrade (ge $nodes 3) (ne (int .Values.insistOnRevision) .Release.Revision) }}
{{- fail (printf "a cluster of %d nodes cannot shrink to %d, because it keeps three voters; restore a backup in a new installation. If you will run 'carillon rescue' instead, add --set insistOnRevision=%d" $nodes $replicas .Release.Revision) }}
{{- end }}
{{- if lt (int .Values.expect) 3 }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-no-rollback-below-three-nodes
  labels:
    app.kubernetes.io/name: carillon-rollback
    app.kubernetes.io/instance: {{ include "carillon.instance" . }}
  annotations:
    helm.sh/hook: pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- include "carillon.hookPod" . | nindent 2 }}
  containers:
    - name: check
      {{- include "carillon.toolContainer" . | nindent 6 }}
      command:
        - sh
        - -c
        - |
          if grep -qE '^expect = ([3-9]|[0-9]{2})' /config/carillon.toml; then
            echo 'This rollback would leave fewer than three nodes, and the cluster keeps three voters. Use helm upgrade with your present replicas.'
            exit 1
          fi
      volumeMounts:
        - name: config
          mountPath: /config
  volumes:
    - name: config
      configMap:
        name: {{ $name }}
{{- end }}
{{- end }}
