{{- /* "helm test" publishes through the Service, with the password. Only a node with a majority replies. */ -}}
{{- $name := include "carillon.name" . }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  labels:
    app.kubernetes.io/name: carillon-test
    app.kubernetes.io/instance: {{ include "carillon.instance" . }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  restartPolicy: Never
  serviceAccountName: {{ $name }}
  enableServiceLinks: false
  {{- with .Values.image.pullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- pick .Values "nodeSelector" "tolerations" | toYaml | nindent 2 }}
  securityContext:
    {{- toYaml .Values.podSecurityContext | nindent 4 }}
  containers:
    - name: publish
      image: {{ include "carillon.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args:
        - pub
        {{- if .Values.tls.secret }}
        - --server=rediss://{{ $name }}:6379
        - --ca-file=/etc/carillon/tls/ca.crt
        {{- else }}
        - --server={{ $name }}:6379
        {{- end }}
        - carillon-test
        - hello
      env:
        - name: CARILLON_PASSWORD
          valueFrom:
            secretKeyRef:
              name: {{ include "carillon.secret" . }}
              key: password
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
  {{- with .Values.tls.secret }}
      volumeMounts:
        - name: tls
          mountPath: /etc/carillon/tls
  volumes:
    - name: tls
      secret:
        secretName: {{ . }}
        items:
          - key: ca.crt
            path: ca.crt
  {{- end }}
