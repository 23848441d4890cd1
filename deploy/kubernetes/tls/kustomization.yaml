# Three nodes with TLS in a dedicated namespace. They wait for the Secret balsa-tls, and then for `balsa init`.
# See docs/kubernetes.md for those steps, and for the Helm chart. For a cluster without TLS, apply ../insecure.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: balsa
labels:
  - pairs: { app.kubernetes.io/name: balsa }
resources:
  - namespace.yaml
  - services.yaml
  - stateful-set.yaml
  - disruption-budget.yaml
  - network-policy.yaml
images:
  # There is no public image: build it from the Dockerfile and push it to a registry that your nodes can reach.
  - name: balsa
    newName: balsa
    newTag: '0.7.0'
