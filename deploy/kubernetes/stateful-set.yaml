apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: balsa
spec:
  serviceName: balsa-peers
  # As many as BALSA_PEERS names. The members are those of the first start: scaling does not make new ones.
  replicas: 3
  # All at once: the first alone would never become ready. Updates still go one by one.
  podManagementPolicy: Parallel
  # A node that has only just found the leader is given time to catch up before the next one goes.
  minReadySeconds: 10
  updateStrategy: { type: RollingUpdate }
  # A volume that is deleted takes its node's promises with it, and the node is refused when it returns without them.
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector:
    matchLabels: { app.kubernetes.io/name: balsa }
  template:
    metadata:
      labels: { app.kubernetes.io/name: balsa }
    spec:
      # Nothing here talks to the API server.
      automountServiceAccountToken: false
      # Otherwise the service `balsa` would put BALSA_PORT and the like among Balsa's own settings.
      enableServiceLinks: false
      # After SIGTERM, a node serves for BALSA_DRAIN_MS. Then it hands over, answers what it can, and writes its checkpoint.
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          # Two nodes on one machine would fall together.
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
        # The user `node` of the image, to whom the volume is given.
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
            # With the namespace, for clients in others.
            - name: BALSA_ADVERTISE
              value: $(BALSA_ID).balsa-peers.$(POD_NAMESPACE).svc:7001
            # Not the volume itself: many file systems have a lost+found there.
            - name: BALSA_DATA
              value: /data/balsa
            # The kubelet has no certificate, so its probes need an address without TLS.
            - name: BALSA_HEALTH_LISTEN
              value: 0.0.0.0:9001
            # Until every machine of the cluster knows that this pod ends, its services send it new clients.
            - name: BALSA_DRAIN_MS
              value: '10000'
            # What `balsa` asks inside a pod.
            - name: BALSA_ENDPOINTS
              value: balsa-0.balsa-peers:7001,balsa-1.balsa-peers:7001,balsa-2.balsa-peers:7001
          # It checks its files before it serves, which takes minutes where there are many gigabytes: half an hour.
          startupProbe:
            httpGet: { port: health, path: /livez }
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 360
          # The process lives and its disk works. Never whether it knows a leader: a restart does not bring a majority.
          livenessProbe:
            httpGet: { port: health, path: /livez }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # It knows a leader and can serve.
          readinessProbe:
            httpGet: { port: health, path: /readyz }
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 3
          resources:
            # No limit of processor time: a node that is throttled for an election time-out loses its leadership.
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
      volumes:
        - name: tmp
          emptyDir: { medium: Memory, sizeLimit: 16Mi }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        # A disk of one machine, or one that is as fast: every write waits for its fsync.
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 20Gi } }
