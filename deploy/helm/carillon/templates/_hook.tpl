{{- /* What all pods besides nodes and sidecars have in common. */ -}}
{{- define "carillon.toolPod" -}}
enableServiceLinks: false
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- range $name := list "nodeSelector" "tolerations" }}
{{- with get $.Values $name }}
{{- dict $name . | toYaml | nindent 0 }}
{{- end }}
{{- end }}
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- end }}

{{- define "carillon.hookPod" -}}
restartPolicy: Never
serviceAccountName: {{ include "carillon.name" . }}
{{ include "carillon.toolPod" . }}
{{- end }}

{{- /* The metadata of a pod that runs before an upgrade. A mesh that the nodes are left out of would keep it running. */ -}}
{{- define "carillon.beforeUpgrade" -}}
labels:
  {{- merge (dict "app.kubernetes.io/name" "carillon-test" "app.kubernetes.io/instance" (include "carillon.instance" .)) (.Values.podLabels | default dict) | toYaml | nindent 2 }}
annotations:
  helm.sh/hook: pre-upgrade
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
  helm.sh/hook-output-log-policy: hook-failed
  {{- with .Values.podAnnotations }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{- define "carillon.toolContainer" -}}
image: {{ include "carillon.image" . }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources:
  requests:
    cpu: 10m
  limits:
    memory: 64Mi
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop:
      - ALL
{{- end }}
