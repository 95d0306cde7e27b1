{{- define "carillon.local.selector" -}}
app.kubernetes.io/name: carillon-local
app.kubernetes.io/instance: {{ include "carillon.instance" . }}
{{- end }}

{{- define "carillon.local.labels" -}}
{{ mergeOverwrite (include "carillon.labels" . | fromYaml) (include "carillon.local.selector" . | fromYaml) | toYaml }}
{{- end }}

{{- /* The pod of a host's sidecar. The reasons are beside the same lines in deploy/kustomize/components/local. */ -}}
{{- define "carillon.local.pod" -}}
{{- $local := .Values.local -}}
metadata:
  labels:
    {{- include "carillon.local.selector" . | nindent 4 }}
    {{- with $local.podLabels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with $local.podAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  serviceAccountName: {{ include "carillon.name" . }}
  automountServiceAccountToken: false
  enableServiceLinks: false
  terminationGracePeriodSeconds: 31536000
  {{- with .Values.image.pullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- range $name := list "priorityClassName" "affinity" "nodeSelector" "tolerations" }}
  {{- with get $local $name }}
  {{- dict $name . | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  securityContext:
    {{- toYaml .Values.podSecurityContext | nindent 4 }}
  containers:
    - name: carillon-sidecar
      image: {{ include "carillon.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args:
        - sidecar
      env:
        - name: CARILLON_TO
          value: {{ if .Values.tls.secret }}rediss://{{ end }}{{ include "carillon.name" . }}:6379
        - name: CARILLON_FOR_HOST
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        - name: CARILLON_CLIENT_ADDR
          value: "0.0.0.0:6379,[::]:6379"
        - name: CARILLON_ALLOW_ANONYMOUS
          value: "true"
        - name: CARILLON_ADMIN_ADDR
          value: "[::]:9379"
        - name: CARILLON_METRICS_ALLOW_ANONYMOUS
          value: "true"
        - name: CARILLON_LOG_FORMAT
          value: {{ get .Values.settings "log-format" | default "json" }}
        {{- with include "carillon.linkSecret" . }}
        - name: CARILLON_LINK_CERT
          valueFrom:
            secretKeyRef:
              name: {{ . }}
              key: tls.crt
        {{- end }}
        {{- with get .Values.settings "payload-bytes-max" }}
        - name: CARILLON_PAYLOAD_BYTES_MAX
          value: {{ ternary (int64 .) . (kindIs "float64" .) | quote }}
        {{- end }}
        {{- if .Values.tls.secret }}
        - name: CARILLON_CA_FILE
          value: /etc/carillon/ca/ca.crt
        {{- end }}
        {{- with $local.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        - name: redis
          containerPort: 6379
        - name: carillon-admin
          containerPort: 9379
      startupProbe:
        exec:
          command: [sh, -c, "carillon status --json | grep -qE '\"(start_)?problem\":null'"]
        periodSeconds: 1
        timeoutSeconds: 5
        failureThreshold: 60
        terminationGracePeriodSeconds: 1
      livenessProbe:
        httpGet:
          path: /livez
          port: carillon-admin
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
        terminationGracePeriodSeconds: 1
      resources:
        {{- toYaml $local.resources | nindent 8 }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop:
            - ALL
      {{- if or .Values.tls.secret $local.extraVolumeMounts }}
      volumeMounts:
        {{- if .Values.tls.secret }}
        - name: carillon-ca
          mountPath: /etc/carillon/ca
          readOnly: true
        {{- end }}
        {{- with $local.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
  {{- if or .Values.tls.secret $local.extraVolumes }}
  volumes:
    {{- with .Values.tls.secret }}
    - name: carillon-ca
      secret:
        secretName: {{ . }}
        items:
          - key: ca.crt
            path: ca.crt
    {{- end }}
    {{- with $local.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- end }}
{{- end }}
