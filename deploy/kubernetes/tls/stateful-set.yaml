apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: balsa
spec:
  serviceName: balsa-peers
  # Must match BALSA_PEERS. To change the number of nodes, use the Helm chart.
  replicas: 3
  # Start all pods together, because the first would never become ready alone. Updates still roll one pod at a time.
  podManagementPolicy: Parallel
  # No minReadySeconds: a rollout on Kubernetes 1.37 deletes all pods within it together. Instead, a node postpones its
  # stop until the others have caught up.
  updateStrategy: { type: RollingUpdate }
  # A node replaces a lost volume by itself, but only while the others still have theirs.
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector:
    matchLabels: { app.kubernetes.io/name: balsa }
  template:
    metadata:
      labels: { app.kubernetes.io/name: balsa }
    spec:
      # Balsa does not use the Kubernetes API.
      automountServiceAccountToken: false
      # Otherwise the `balsa` service would inject variables such as BALSA_PORT, which clash with Balsa's settings.
      enableServiceLinks: false
      # After SIGTERM, a node waits up to five minutes until the majority can spare it, drains, and writes a checkpoint.
      terminationGracePeriodSeconds: 360
      affinity:
        podAntiAffinity:
          # Two nodes on one machine would fail together.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: balsa }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: balsa }
      securityContext:
        # The image's `node` user, which also gets access to the volume. On OpenShift, remove the three ids.
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: balsa
          image: balsa
          imagePullPolicy: IfNotPresent
          ports:
            - { name: clients, containerPort: 7001 }
            - { name: peers, containerPort: 8001 }
            - { name: health, containerPort: 9001 }
          env:
            - name: BALSA_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: BALSA_CLUSTER_NAME
              value: kubernetes
            - name: BALSA_PEERS
              value: balsa-0=balsa-0.balsa-peers:8001,balsa-1=balsa-1.balsa-peers:8001,balsa-2=balsa-2.balsa-peers:8001
            # An empty node waits for these, or for `balsa init`. Clients need the long names to match the certificate.
            - name: BALSA_JOIN
              value: balsa-0.balsa-peers.$(POD_NAMESPACE).svc:7001,balsa-1.balsa-peers.$(POD_NAMESPACE).svc:7001,balsa-2.balsa-peers.$(POD_NAMESPACE).svc:7001
            # With access control on, this also needs BALSA_USER=root:password, from a Secret.
            - name: BALSA_SELF_REPAIR
              value: 'on'
            # Includes the namespace, for clients in other namespaces.
            - name: BALSA_ADVERTISE
              value: $(BALSA_ID).balsa-peers.$(POD_NAMESPACE).svc:7001
            # A subdirectory, because many file systems have a lost+found at the root of the volume.
            - name: BALSA_DATA
              value: /data/balsa
            # The kubelet has no certificate, so its probes need an address without TLS.
            - name: BALSA_HEALTH_LISTEN
              value: '[::]:9001'
            # Services keep routing new clients to a terminating pod until every machine has seen the change.
            - name: BALSA_DRAIN_MS
              value: '10000'
            # The endpoints that the `balsa` CLI uses inside a pod.
            - name: BALSA_ENDPOINTS
              value: $(BALSA_JOIN)
            # The chart reads this when it takes over.
            - { name: BALSA_INSECURE, value: 'off' }
            # One certificate serves both ports of all nodes, and the CLI.
            - { name: BALSA_CLIENT_TLS_CERT, value: /tls/tls.crt }
            - { name: BALSA_CLIENT_TLS_KEY, value: /tls/tls.key }
            - { name: BALSA_CLIENT_TLS_CA, value: /tls/ca.crt }
            - { name: BALSA_SERVER_TLS_CERT, value: /tls/tls.crt }
            - { name: BALSA_SERVER_TLS_KEY, value: /tls/tls.key }
            - { name: BALSA_SERVER_TLS_CA, value: /tls/ca.crt }
            - { name: BALSA_PEER_TLS_CERT, value: /tls/tls.crt }
            - { name: BALSA_PEER_TLS_KEY, value: /tls/tls.key }
            - { name: BALSA_PEER_TLS_CA, value: /tls/ca.crt }
            - { name: BALSA_PEER_TLS_SHARED, value: 'on' }
          # A node verifies its files before serving, which takes minutes with many gigabytes of data. Allow half an hour.
          startupProbe:
            httpGet: { port: health, path: /livez }
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 360
          # Checks only that the process responds. A restart can neither restore a majority nor repair a disk.
          livenessProbe:
            httpGet: { port: health, path: /livez }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Checks that the node has a leader and can serve requests.
          readinessProbe:
            httpGet: { port: health, path: /readyz }
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 3
          resources:
            # No CPU limit: a leader that is throttled for an election timeout loses its leadership.
            # A node sizes itself from its memory limit. 2Gi holds about seven million keys, and 512Mi one million.
            requests: { cpu: 500m, memory: 512Mi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
            - { name: tls, mountPath: /tls, readOnly: true }
      volumes:
        - name: tmp
          emptyDir: { medium: Memory, sizeLimit: 16Mi }
        - name: tls
          secret: { secretName: balsa-tls, defaultMode: 288 } # 0440
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        # Use a local disk or an equally fast one, because every write waits for an fsync.
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 20Gi } }
