# For the kustomization of an application: adds the sidecar to each workload with the label "carillon-sidecar: enabled".
# The application then connects to localhost:6379.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - uniform
  - patch
  - restore
