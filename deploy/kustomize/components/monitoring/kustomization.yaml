# For the Prometheus operator, and for Grafana's sidecar for dashboards.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - servicemonitor.yaml
  - podmonitor.yaml
  - prometheusrule.yaml
configMapGenerator:
  - name: carillon-dashboard
    files:
      - carillon.json=dashboard.json
    options:
      # With a suffix, each change would leave the old dashboard behind.
      disableNameSuffixHash: true
      labels:
        app.kubernetes.io/name: carillon
        app.kubernetes.io/instance: carillon
        grafana_dashboard: "1"
patches:
  # Admits Prometheus, in the namespace monitoring, to the admin port.
  - target:
      kind: NetworkPolicy
      name: carillon
    patch: |-
      - op: add
        path: /spec/ingress/-
        value:
          from:
            - namespaceSelector:
                matchLabels:
                  kubernetes.io/metadata.name: monitoring
          ports:
            - port: admin
  - target:
      kind: NetworkPolicy
      name: carillon-local
    patch: |-
      - op: add
        path: /spec/ingress/-
        value:
          from:
            - namespaceSelector:
                matchLabels:
                  kubernetes.io/metadata.name: monitoring
          ports:
            - port: carillon-admin
