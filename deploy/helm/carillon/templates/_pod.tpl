{{- /* The pod of a node. The reasons are beside the same lines in deploy/kustomize/base/statefulset.yaml. */ -}}
{{- define "carillon.pod" -}}
metadata:
  labels:
    {{- include "carillon.selector" . | nindent 4 }}
    {{- with .Values.podLabels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with .Values.podAnnotations }}
  annotations:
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
      whenUnsatisfiable: {{ .Values.spread.hosts }}
      nodeTaintsPolicy: Honor
      {{- with .Values.spread.hostsMin }}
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
        - name: CARILLON_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: CARILLON_ADVERTISE_ADDR
          value: $(CARILLON_NAME).{{ include "carillon.name" . }}-peers:7379
        - name: CARILLON_ADMIN_TOKEN_FILE
          value: /etc/carillon/secrets/admin-token
        - name: CARILLON_MACHINE
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        - name: CARILLON_PREVIOUS_CLUSTER_SECRET_FILE
          value: /etc/carillon/secrets/previous-cluster-secret
        - name: CARILLON_APP_PASSWORD_FILE
          value: /etc/carillon/secrets/app-password
        - name: CARILLON_PREVIOUS_APP_PASSWORD_FILE
          value: /etc/carillon/secrets/previous-app-password
        - name: CARILLON_METRICS_ALLOW_ANONYMOUS
          value: "true"
        {{- if include "carillon.linkSecret" . }}
        - name: CARILLON_LINK_CERT_FILE
          value: /etc/carillon/link/tls.crt
        - name: CARILLON_LINK_KEY_FILE
          value: /etc/carillon/link/tls.key
        {{- end }}
        {{- if .Values.tls.secret }}
        - name: CARILLON_TLS_ADDR
          value: {{ printf "%s:6379" .Values.listen | quote }}
        - name: CARILLON_TLS_ONLY
          value: "true"
        - name: CARILLON_TLS_CERT_FILE
          value: /etc/carillon/tls/tls.crt
        - name: CARILLON_TLS_KEY_FILE
          value: /etc/carillon/tls/tls.key
        {{- end }}
        {{- if .Values.discovery.enabled }}
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: CARILLON_ANNOUNCE_CLIENT_ADDR
          value: {{ include "carillon.name" . }}.$(POD_NAMESPACE).svc
        - name: CARILLON_CLUSTER_FACADE
          value: "true"
        - name: CARILLON_SENTINEL_ADDR
          value: {{ printf "%s:26379" .Values.listen | quote }}
        {{- end }}
        {{- if .Values.storage.inMemory }}
        - name: CARILLON_EPHEMERAL
          value: "true"
        {{- end }}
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
      secret:
        secretName: {{ include "carillon.secret" . }}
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
