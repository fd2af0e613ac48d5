# Three nodes. Replace the image by your program, and create the secret first:
#
#   openssl rand -hex 32 | kubectl create secret generic synod --from-file=cluster.secret=/dev/stdin
apiVersion: v1
kind: ConfigMap
metadata:
  name: synod
data:
  # In an IPv6-only cluster, listen on [::] instead.
  synod.toml: |
    data = "/var/lib/synod/data"
    listen = "0.0.0.0:7000"
    http = "0.0.0.0:7080"

    [tls]
    secret_file = "/etc/synod/tls/cluster.secret"
---
apiVersion: v1
kind: Service
metadata:
  name: synod
  labels:
    app.kubernetes.io/name: synod
spec:
  clusterIP: None
  # No node is ready before the nodes have found each other.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: synod
  ports:
    - name: synod
      port: 7000
    - name: http
      port: 7080
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: synod
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: synod
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: synod
spec:
  serviceName: synod
  replicas: 3
  # The first pod can't become ready alone. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: synod
  template:
    metadata:
      labels:
        app.kubernetes.io/name: synod
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      affinity:
        podAntiAffinity:
          # Needs three Kubernetes nodes. Two pods on one would share its failure.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: synod
      securityContext:
        runAsNonRoot: true
        runAsUser: 10000
        runAsGroup: 10000
        fsGroup: 10000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: synod
          image: my-app:1.0
          args: [/etc/synod/config/synod.toml]
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: SYNOD_BOOTSTRAP
              value: >-
                synod-0.synod.$(NAMESPACE).svc:7000
                synod-1.synod.$(NAMESPACE).svc:7000
                synod-2.synod.$(NAMESPACE).svc:7000
          ports:
            - name: synod
              containerPort: 7000
            - name: http
              containerPort: 7080
          # HTTP is served once the node has started. It may wait long for its peers or a snapshot, and a restart wouldn't help: allow a day.
          startupProbe:
            httpGet: { path: /livez, port: http }
            periodSeconds: 2
            failureThreshold: 43200
          livenessProbe:
            httpGet: { path: /livez, port: http }
            timeoutSeconds: 5
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 5
            timeoutSeconds: 3
          resources:
            requests: { cpu: 500m, memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - { name: data, mountPath: /var/lib/synod }
            - { name: config, mountPath: /etc/synod/config, readOnly: true }
            # Without subPath, so that a rotated secret reaches the running node.
            - { name: tls, mountPath: /etc/synod/tls, readOnly: true }
      volumes:
        - name: config
          configMap:
            name: synod
        - name: tls
          secret:
            secretName: synod
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
