# Three nodes, and a sidecar on each host. Run ../secrets.sh first: it creates the files of the Secret.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - nodes
  - local
# Set your registry in an overlay: "kustomize edit set image carillon=registry.example/carillon:0.4.0".
images:
  - name: carillon
    newTag: 0.4.0
# Without a suffix, a changed setting or secret restarts no pods: nodes reload them.
generatorOptions:
  disableNameSuffixHash: true
  labels:
    app.kubernetes.io/name: carillon
    app.kubernetes.io/instance: carillon
configMapGenerator:
  - name: carillon
    files:
      - carillon.toml
secretGenerator:
  - name: carillon
    files:
      - password=secrets/password
      - app-password=secrets/app-password
      - cluster-secret=secrets/cluster-secret
      - admin-token=secrets/admin-token
  # Sidecars recognise the nodes by this certificate. It is a Secret of its own, so that their hosts cannot read the other one.
  - name: carillon-link
    files:
      - tls.crt=secrets/link.crt
      - tls.key=secrets/link.key
