{{- define "carillon.local.selector" -}}
app.kubernetes.io/name: carillon-local
app.kubernetes.io/instance: {{ include "carillon.instance" . }}
{{- end }}

{{- define "carillon.local.labels" -}}
{{ mergeOverwrite (include "carillon.labels" . | fromYaml) (include "carillon.local.selector" . | fromYaml) | toYaml }}
{{- end }}

{{- define "carillon.local.priorityClass" -}}
{{- if .Values.local.priorityClassName }}
{{- .Values.local.priorityClassName }}
{{- else if .Values.local.createPriorityClass }}
{{- printf "carillon-local.%s.%s" (include "carillon.name" .) .Release.Namespace }}
{{- end }}
{{- end }}

{{- /* The Secret of tls, if the sidecars need it. Otherwise they recognise the nodes by that of the link, whether tls is on or off. */ -}}
{{- define "carillon.local.tlsSecret" -}}
{{- if or (not (include "carillon.linkSecret" .)) (eq (get .Values.settings "tls-client-auth") "required") }}
{{- .Values.tls.secret }}
{{- end }}
{{- end }}

{{- /* Everything because of which the sidecars must change. The tag of the image is no such thing. */ -}}
{{- define "carillon.local.checksum" -}}
{{- $pod := include "carillon.local.pod" (dict "root" . "image" .Values.image.repository) }}
{{- cat (index .Chart.Annotations "carillon/sidecar-revision") $pod | sha256sum }}
{{- end }}

{{- /* The sidecars keep an image that works, unless they must change. */ -}}
{{- define "carillon.local.image" -}}
{{- $live := lookup "apps/v1" "DaemonSet" .Release.Namespace (printf "%s-local" (include "carillon.name" .)) }}
{{- $isSame := eq (dig "metadata" "annotations" "checksum/pod" "" $live) (include "carillon.local.checksum" .) }}
{{- $works := and (dig "status" "numberReady" 0 $live) (eq (dig "status" "updatedNumberScheduled" 0 $live | int) (dig "status" "desiredNumberScheduled" 0 $live | int)) }}
{{- if and $isSame $works (not .Values.local.followImage) }}
{{- (first $live.spec.template.spec.containers).image }}
{{- else }}
{{- include "carillon.image" . }}
{{- end }}
{{- end }}

{{- /* The pod of a host's sidecar. The reasons are beside the same lines in deploy/kustomize/base/local/daemonset.yaml. */ -}}
{{- define "carillon.local.pod" -}}
{{- $image := .image }}
{{- with .root }}
{{- $local := .Values.local }}
{{- $tls := include "carillon.local.tlsSecret" . -}}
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
  shareProcessNamespace: true
  terminationGracePeriodSeconds: 30
  {{- with include "carillon.local.priorityClass" . }}
  priorityClassName: {{ . }}
  {{- end }}
  {{- with .Values.image.pullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- range $name := list "affinity" "nodeSelector" "tolerations" }}
  {{- with get $local $name }}
  {{- dict $name . | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  securityContext:
    {{- toYaml .Values.podSecurityContext | nindent 4 }}
  containers:
    - name: carillon-sidecar
      image: {{ $image }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args:
        - sidecar
      env:
        - name: CARILLON_TO
          value: {{ if $tls }}rediss://{{ end }}{{ include "carillon.name" . }}:6379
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
        {{- if $tls }}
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
        failureThreshold: 4
        terminationGracePeriodSeconds: 1
      lifecycle:
        preStop:
          exec:
            command: [sh, -c, "carillon drain || carillon status --json | grep -q '\"role\"' || kill -9 -1"]
      resources:
        {{- toYaml $local.resources | nindent 8 }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop:
            - ALL
      {{- if or $tls $local.extraVolumeMounts }}
      volumeMounts:
        {{- if $tls }}
        - name: carillon-ca
          mountPath: /etc/carillon/ca
          readOnly: true
        {{- end }}
        {{- with $local.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
  {{- if or $tls $local.extraVolumes }}
  volumes:
    {{- with $tls }}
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
{{- end }}
