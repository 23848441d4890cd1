# ../tls without TLS, for a private network or a service mesh. Any pod that the network policy admits can read and
# change all data. A running cluster cannot switch between the two, because a port cannot mix TLS and plaintext.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../tls
patches:
  - patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: { name: balsa, namespace: balsa }
      spec:
        template:
          spec:
            containers:
              - name: balsa
                env:
                  - { name: BALSA_INSECURE, value: 'on' }
                  - { name: BALSA_CLIENT_TLS_CERT, $patch: delete }
                  - { name: BALSA_CLIENT_TLS_KEY, $patch: delete }
                  - { name: BALSA_CLIENT_TLS_CA, $patch: delete }
                  - { name: BALSA_SERVER_TLS_CERT, $patch: delete }
                  - { name: BALSA_SERVER_TLS_KEY, $patch: delete }
                  - { name: BALSA_SERVER_TLS_CA, $patch: delete }
                  - { name: BALSA_PEER_TLS_CERT, $patch: delete }
                  - { name: BALSA_PEER_TLS_KEY, $patch: delete }
                  - { name: BALSA_PEER_TLS_CA, $patch: delete }
                  - { name: BALSA_PEER_TLS_SHARED, $patch: delete }
                volumeMounts:
                  - { mountPath: /tls, $patch: delete }
            volumes:
              - { name: tls, $patch: delete }
  - target: { kind: Service, name: balsa }
    patch: |
      - { op: replace, path: /spec/ports/0/appProtocol, value: kubernetes.io/h2c }
