# Three nodes in a dedicated namespace:
#   kubectl apply -k deploy/kubernetes
#   kubectl -n balsa rollout status statefulset/balsa     returns once all three have a leader
#   kubectl -n balsa create configmap balsa-bootstrap-off --from-literal BALSA_BOOTSTRAP=off
#   kubectl -n balsa exec balsa-0 -- balsa put greeting hello
# See docs/kubernetes.md for what to customize, starting with the image and storage, and for the Helm chart.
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
