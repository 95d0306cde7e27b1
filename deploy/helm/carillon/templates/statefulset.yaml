{{- /* The reasons of all this are beside the same lines in deploy/kustomize/base/nodes/statefulset.yaml. */ -}}
{{- $pod := include "carillon.pod" . }}
{{- include "carillon.checkSpareNode" (dict "root" . "checksum" (sha256sum $pod)) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "carillon.name" . }}
  labels:
    {{- include "carillon.labels" . | nindent 4 }}
  annotations:
    checksum/pod: {{ sha256sum $pod }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "carillon.name" . }}-peers
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  minReadySeconds: {{ .Values.minReadySeconds }}
  revisionHistoryLimit: 5
  {{- if not .Values.storage.inMemory }}
  persistentVolumeClaimRetentionPolicy:
    whenScaled: Retain
    whenDeleted: Retain
  {{- end }}
  selector:
    matchLabels:
      {{- include "carillon.selector" . | nindent 6 }}
  template:
    {{- $pod | nindent 4 }}
  {{- if not .Values.storage.inMemory }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes:
          - ReadWriteOnce
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
  {{- end }}
