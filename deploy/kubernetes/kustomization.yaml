# This fails on purpose. A running cluster cannot switch between tls/ and insecure/, so neither can be the default.
# The manifests of 0.7.0 and earlier match insecure/. See docs/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - Apply the subdirectory tls for a new cluster, or insecure for one that runs without TLS
