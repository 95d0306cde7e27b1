{{- /* The reasons are beside the same lines in deploy/kustomize/base/local/retire.yaml. */ -}}
{{- if (.Values.local).enabled }}
{{- $name := printf "%s-retire" (include "carillon.name" .) }}
{{- $selector := dict "app.kubernetes.io/name" "carillon-retire" "app.kubernetes.io/instance" (include "carillon.instance" .) }}
{{- $labels := merge (dict) $selector (include "carillon.labels" . | fromYaml) | toYaml }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (dict) $selector (.Values.local.podLabels | default dict) | toYaml | nindent 8 }}
      {{- with .Values.local.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: 1
      {{- include "carillon.toolPod" . | nindent 6 }}
      containers:
        - name: retire
          {{- include "carillon.toolContainer" . | nindent 10 }}
          args: [retire-sidecars, {{ include "carillon.name" . }}-local]
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
rules:
  - apiGroups: [apps]
    resources: [daemonsets]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  policyTypes:
    - Egress
  egress:
    - {}
{{- end }}
{{- end }}
