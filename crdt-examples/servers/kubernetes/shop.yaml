# Three pods of `shop-service`. Build an image with that program as its entry point, and set its name below. Then:
#
#   kubectl create secret generic shop --from-literal=secret="$(openssl rand -hex 32)"
#   kubectl apply -f shop.yaml
#
# An empty pod is ready when it has the data of a member, or when all pods with an address have responded. So the
# first start needs no switch if all pods run. To start a new cluster without some of them, or with only one:
#
#   kubectl set env statefulset/shop SHOP_FIRST_START="$(date +%s)"
#   kubectl delete pods -l app.kubernetes.io/name=shop    # an update does not replace pods that are not ready
#
# Never do that in a cluster with data: an empty pod that reaches no peer would serve an empty shop. The switch applies
# only to pods that start within 15 minutes of that time, so it is harmless if you forget it.
#
# A single pod has no peer to wait for. With `replicas: 1`, remove SHOP_PEERS and SHOP_SECRET. To scale out later, add
# them again, and raise the number.

# The pods find each other through this name. It has the address of each pod.
apiVersion: v1
kind: Service
metadata:
  name: shop-peers
spec:
  clusterIP: None
  # An empty pod needs its peers to become ready.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: shop }
  ports:
    - { name: peers, port: 4433, targetPort: peers, protocol: UDP }
---
# Clients reach a ready pod through this name. The service authenticates nobody, and this port also has /metrics.
apiVersion: v1
kind: Service
metadata:
  name: shop
spec:
  selector: { app.kubernetes.io/name: shop }
  ports:
    - { name: http, port: 8080, targetPort: http }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shop
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: shop }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shop
spec:
  replicas: 3
  serviceName: shop-peers
  # The first pod is not ready without the others. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: shop }
  template:
    metadata:
      labels: { app.kubernetes.io/name: shop }
    spec:
      # Otherwise the Service `shop` adds variables such as SHOP_PORT, which the program rejects as unknown.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # SHOP_STOP_NOTICE, up to 10 s for open requests, and about 5 s for the shutdown of the node.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: shop }
      containers:
        - name: shop
          image: registry.example.org/shop-service:1
          env:
            - name: SHOP_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - name: SHOP_SECRET
              valueFrom:
                secretKeyRef: { name: shop, key: secret }
            - { name: SHOP_PEERS, value: "shop-peers:4433" }
            - { name: SHOP_STORE, value: /data/shop.redb }
            - { name: SHOP_HTTP, value: "0.0.0.0:8080" }
            # Requests arrive until all nodes have removed the pod from the Service.
            - { name: SHOP_STOP_NOTICE, value: "5" }
          ports:
            - { name: http, containerPort: 8080 }
            - { name: peers, containerPort: 4433, protocol: UDP }
          # A large store takes time to open. A join can take longer, but delays only the readiness.
          startupProbe:
            httpGet: { path: /live, port: http }
            periodSeconds: 2
            failureThreshold: 150
          readinessProbe:
            httpGet: { path: /ready, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
          livenessProbe:
            httpGet: { path: /live, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
          resources:
            requests: { cpu: 100m, memory: 128Mi }
            limits: { memory: 512Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 1Gi }
