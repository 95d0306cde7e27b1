# Three nodes that form a cluster. Run ../secrets.sh first: it creates the files of the Secret.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - serviceaccount.yaml
  - service.yaml
  - peers.yaml
  - statefulset.yaml
  - poddisruptionbudget.yaml
  - networkpolicy.yaml
# These labels are repeated in each selector: kustomize does not add them to disruption budgets and network policies,
# where an empty selector means every pod.
labels:
  - pairs:
      app.kubernetes.io/name: carillon
      app.kubernetes.io/instance: carillon
# Set your registry in an overlay: "kustomize edit set image carillon=registry.example/carillon:0.4.0".
images:
  - name: carillon
    newTag: 0.4.0
# Without a suffix, a changed setting or secret restarts no pods: nodes reload them.
generatorOptions:
  disableNameSuffixHash: true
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
