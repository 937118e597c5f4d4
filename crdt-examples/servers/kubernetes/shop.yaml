# Three pods of `shop-service`. Build an image with that program as its entry point, and set its name below. Then:
#
#   kubectl create secret generic shop --from-literal=secret="$(openssl rand -hex 32)"
#   kubectl apply -f shop.yaml
#
# If the first deployment has a wrong image or setting, correct it, apply the file again, and delete all pods. The StatefulSet
# replaces only one of them, which waits for the others:
#
#   kubectl delete pods -l app.kubernetes.io/name=shop
#
# To add pods, edit `replicas` and SHOP_PEERS together, and apply the file again. A single pod lists only itself.
#
# To remove a pod, take three steps. Both edits at once would stop that pod and restart another one at the same time.
#
#   1. Lower `replicas` by one, apply the file, and wait until the pod has stopped.
#   2. Remove the pod from SHOP_PEERS, apply the file, and wait for the rollout.
#   3. Retire its name.
#
# To retire a member that has stopped permanently, run the second command while the first one runs:
#
#   kubectl port-forward shop-0 8081
#   curl -X DELETE http://127.0.0.1:8081/members/shop-2

# This Service gives each pod a DNS name, such as shop-0.shop-peers.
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
  # Otherwise a pod that cannot become ready can block the drain of its machine.
  unhealthyPodEvictionPolicy: AlwaysAllow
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
  # On the first start, no pod is ready without the others. With this policy, an update can delete a healthy pod although
  # another one is down, so update only while all pods are ready.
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
            # An empty pod waits for the data of these pods, even if they are pending. The name of the Service would omit those.
            - { name: SHOP_PEERS, value: "shop-0.shop-peers:4433,shop-1.shop-peers:4433,shop-2.shop-peers:4433" }
            # The daily backups are in /data/shop.redb.backups. Copy them to storage outside the cluster.
            - { name: SHOP_STORE, value: /data/shop.redb }
            - { name: SHOP_HTTP, value: "0.0.0.0:8080" }
            - { name: SHOP_ADMIN_PORT, value: "8081" }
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
