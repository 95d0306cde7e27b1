{{- /* Lets the new image check the new settings, before an upgrade changes anything. */ -}}
{{- if .Values.settings }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "carillon.name" . }}-check-settings
  {{- include "carillon.beforeUpgrade" . | nindent 2 }}
    carillon.toml: {{ include "carillon.config" . | toJson }}
spec:
  restartPolicy: Never
  {{- /* Argo CD runs this before the first install, too, when the chart's account does not exist. */}}
  automountServiceAccountToken: false
  {{- include "carillon.toolPod" . | nindent 2 }}
  containers:
    - name: check
      {{- include "carillon.toolContainer" . | nindent 6 }}
      terminationMessagePolicy: FallbackToLogsOnError
      args: [check, --without-files, --config=/etc/carillon/config/carillon.toml]
      env:
        {{- include "carillon.env" . | nindent 8 }}
      volumeMounts:
        - name: config
          mountPath: /etc/carillon/config
  volumes:
    - name: config
      downwardAPI:
        items:
          - path: carillon.toml
            fieldRef:
              fieldPath: metadata.annotations['carillon.toml']
{{- end }}
