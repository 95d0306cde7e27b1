{{- $name := printf "%s-link" (include "carillon.name" .) }}
{{- if and (not .Values.secret.link) (include "carillon.linkSecret" .) }}
{{- $data := get (lookup "v1" "Secret" .Release.Namespace $name | default dict) "data" }}
{{- if not $data }}
{{- /* Sidecars compare the certificate itself, so its name and its dates do not count. A key of RSA would make handshakes slower. */}}
{{- $new := genSelfSignedCertWithKey "carillon" nil nil 36500 (genPrivateKey "ecdsa") }}
{{- $data = dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels:
    {{- include "carillon.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
data:
  {{- toYaml $data | nindent 2 }}
{{- end }}
