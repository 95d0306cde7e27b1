{{- /*
Changes the password of applications without a failed login. A pod that starts reads a changed Secret at once, but the kubelet
needs up to two minutes to give it to the nodes. So they get the new password first, in a Secret of their own.
*/ -}}
{{- if not .Values.secret.existing }}
{{- $name := include "carillon.name" . }}
{{- $old := lookup "v1" "Secret" .Release.Namespace $name | dig "data" "app-password" "" }}
{{- $new := .Values.secret.appPassword | default "" | b64enc }}
{{- $volumes := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "template" "spec" "volumes" list }}
{{- if and $old $new (ne $old $new) (contains "-next-password" (toJson $volumes)) }}
{{- $tls := "" }}
{{- range $volumes }}{{ if eq .name "tls" }}{{ $tls = .secret.secretName }}{{ end }}{{ end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-next-password
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "1"
data:
  app-password: {{ $new }}
  previous-app-password: {{ $old }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-await-password
  {{- include "carillon.beforeUpgrade" . | nindent 2 }}
    helm.sh/hook-weight: "2"
spec:
  {{- include "carillon.hookPod" . | nindent 2 }}
  activeDeadlineSeconds: 300
  containers:
    - name: login
      {{- include "carillon.toolContainer" . | nindent 6 }}
      command:
        - sh
        - -c
        {{- /* The Service chooses a node at random. The chance that so many attempts miss one is below 1 in 10^8. */}}
        - |
          passed=0
          while [ $passed -lt {{ mul 20 .Values.replicas }} ]; do
            passed=$((passed + 1))
            if redis-cli -h {{ $name }} {{ if $tls }}--tls --cacert /tls/ca.crt {{ end }}--user carillon-app ping 2>&1 | grep WRONGPASS; then
              passed=0
              sleep 3
            fi
          done
      env:
        - name: REDISCLI_AUTH
          valueFrom:
            secretKeyRef:
              name: {{ $name }}-next-password
              key: app-password
  {{- with $tls }}
      volumeMounts:
        - name: tls
          mountPath: /tls
  volumes:
    - name: tls
      secret:
        secretName: {{ . }}
        optional: true
        items:
          - key: ca.crt
            path: ca.crt
  {{- end }}
---
{{- end }}
# Replaces that Secret and then goes, also after an upgrade that has failed.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-next-password
  annotations:
    helm.sh/hook: post-upgrade,post-rollback,post-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
