apiVersion: v1
kind: Namespace
metadata:
  name: balsa
  labels:
    # The pods meet the strictest Pod Security Standard, which is enforced for the whole namespace.
    pod-security.kubernetes.io/enforce: restricted
