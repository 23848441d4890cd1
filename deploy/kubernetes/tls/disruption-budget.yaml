# Drains and upgrades evict one node at a time, and wait until it has a leader again before evicting the next.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: balsa
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: balsa }
