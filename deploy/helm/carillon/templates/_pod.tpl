{{- /* The pod of a node. The reasons are beside the same lines in deploy/kustomize/base/nodes/statefulset.yaml. */ -}}
{{- define "carillon.pod" -}}
metadata:
  labels:
    {{- include "carillon.selector" . | nindent 4 }}
    {{- with .Values.podLabels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  annotations:
    checksum/settings: {{ include "carillon.settingsOfTheStart" . | sha256sum }}
    {{- with .Values.podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  serviceAccountName: {{ include "carillon.name" . }}
  automountServiceAccountToken: false
  enableServiceLinks: false
  terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
  {{- with .Values.image.pullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.priorityClassName }}
  priorityClassName: {{ . }}
  {{- end }}
  {{- with .Values.affinity }}
  affinity:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    {{- toYaml .Values.podSecurityContext | nindent 4 }}
  topologySpreadConstraints:
    - maxSkew: 1
      topologyKey: topology.kubernetes.io/zone
      whenUnsatisfiable: {{ .Values.spread.zones }}
      nodeTaintsPolicy: Honor
      {{- with .Values.spread.zonesMin }}
      minDomains: {{ . }}
      {{- end }}
      labelSelector:
        matchLabels:
          {{- include "carillon.selector" . | nindent 10 }}
    - maxSkew: 1
      topologyKey: kubernetes.io/hostname
      {{- $hosts := include "carillon.hostSpread" . | fromYaml }}
      whenUnsatisfiable: {{ $hosts.rule }}
      nodeTaintsPolicy: Honor
      {{- with $hosts.min }}
      minDomains: {{ . }}
      {{- end }}
      labelSelector:
        matchLabels:
          {{- include "carillon.selector" . | nindent 10 }}
  containers:
    - name: carillon
      image: {{ include "carillon.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args:
        - serve
        - --config=/etc/carillon/config/carillon.toml
      env:
        {{- include "carillon.env" . | nindent 8 }}
      ports:
        - name: redis
          containerPort: 6379
        - name: peer
          containerPort: 7379
          protocol: UDP
        - name: admin
          containerPort: 9379
        {{- if .Values.discovery.enabled }}
        - name: sentinel
          containerPort: 26379
        {{- end }}
      startupProbe:
        httpGet:
          path: /livez
          port: admin
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 150
      livenessProbe:
        httpGet:
          path: /livez
          port: admin
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet:
          path: /readyz
          port: admin
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 1
      lifecycle:
        preStop:
          sleep:
            seconds: {{ .Values.preStopSeconds }}
      resources:
        {{- toYaml .Values.resources | nindent 8 }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop:
            - ALL
      volumeMounts:
        - name: data
          mountPath: /var/lib/carillon
        - name: config
          mountPath: /etc/carillon/config
          readOnly: true
        - name: secrets
          mountPath: /etc/carillon/secrets
          readOnly: true
        {{- if include "carillon.linkSecret" . }}
        - name: carillon-link
          mountPath: /etc/carillon/link
          readOnly: true
        {{- end }}
        {{- if .Values.tls.secret }}
        - name: tls
          mountPath: /etc/carillon/tls
          readOnly: true
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - name: config
      configMap:
        name: {{ include "carillon.name" . }}
    - name: secrets
      {{- if .Values.secret.existing }}
      secret:
        secretName: {{ .Values.secret.existing }}
      {{- else }}
      projected:
        sources:
          - secret:
              name: {{ include "carillon.name" . }}
          {{- /* See password.yaml. */}}
          - secret:
              name: {{ include "carillon.name" . }}-next-password
              optional: true
      {{- end }}
        defaultMode: 288
    {{- with include "carillon.linkSecret" . }}
    - name: carillon-link
      secret:
        secretName: {{ . }}
        defaultMode: 288
    {{- end }}
    {{- with .Values.tls.secret }}
    - name: tls
      secret:
        secretName: {{ . }}
        defaultMode: 288
    {{- end }}
    {{- if .Values.storage.inMemory }}
    - name: data
      emptyDir:
        medium: Memory
        sizeLimit: 512Mi
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
