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
  {{- include "carillon.hookPod" . | nindent 2 }}
  containers:
    - name: publish
      {{- include "carillon.toolContainer" . | nindent 6 }}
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
