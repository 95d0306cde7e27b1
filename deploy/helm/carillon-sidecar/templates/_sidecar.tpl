{{/* The first item of initContainers. Takes the root context of the including chart. The kustomize component sidecar explains its fields. */}}
{{- define "carillon-sidecar.container" -}}
{{- with index .Subcharts "carillon-sidecar" | required "add carillon-sidecar to the dependencies of this chart, without an alias" -}}
{{- if contains "@" .Values.to }}
{{- fail "carillon-sidecar.to has credentials; give the password to the application instead" }}
{{- end }}
{{- if regexMatch ":[^/]*$" .Values.image.repository }}
{{- fail "carillon-sidecar.image.repository has a tag or a digest; set image.tag or image.digest instead" }}
{{- end -}}
- name: carillon-sidecar
  image: {{ .Values.image.repository }}{{ with .Values.image.digest }}@{{ . }}{{ else }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ end }}
  imagePullPolicy: {{ .Values.image.pullPolicy }}
  restartPolicy: Always
  args:
    - sidecar
  env:
    - name: CARILLON_TO
      value: {{ .Values.to | quote }}
    {{- if .Values.tls.secret }}
    - name: CARILLON_CA_FILE
      value: /etc/carillon/ca/ca.crt
    {{- end }}
    - name: CARILLON_ADMIN_ADDR
      value: "{{ .Values.admin.listen }}:{{ .Values.admin.port }}"
    - name: CARILLON_METRICS_ALLOW_ANONYMOUS
      value: "true"
    - name: CARILLON_LOG_FORMAT
      value: {{ .Values.logFormat }}
    {{- with .Values.extraEnv }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  ports:
    - name: carillon-admin
      containerPort: {{ .Values.admin.port }}
  startupProbe:
    exec:
      command: [sh, -c, "carillon status --json | grep -qE '\"(start_)?problem\":null'"]
    periodSeconds: 1
    timeoutSeconds: 5
    failureThreshold: 60
  livenessProbe:
    exec:
      command: [sh, -c, "carillon status --json | grep -q '\"role\"'"]
    periodSeconds: 10
    timeoutSeconds: 5
    failureThreshold: 3
  resources:
    {{- toYaml .Values.resources | nindent 4 }}
  securityContext:
    {{- toYaml .Values.securityContext | nindent 4 }}
  {{- if .Values.tls.secret }}
  volumeMounts:
    - name: carillon-ca
      mountPath: /etc/carillon/ca
      readOnly: true
  {{- end }}
{{- end }}
{{- end }}

{{/* Items of the pod's volumes; none without tls.secret. */}}
{{- define "carillon-sidecar.volumes" -}}
{{- with (index .Values "carillon-sidecar").tls.secret -}}
- name: carillon-ca
  secret:
    secretName: {{ . | quote }}
    items:
      - key: ca.crt
        path: ca.crt
{{- end }}
{{- end }}
