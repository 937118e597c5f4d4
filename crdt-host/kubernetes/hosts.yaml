# Three hosts. docs/running/kubernetes.md makes the image and the Secrets.
#
# If the first deployment has a wrong image or setting, correct it, apply the file again, and delete all pods. The StatefulSet
# replaces only one of them, which waits for the others:
#
#   kubectl delete pods -l app.kubernetes.io/name=crdt-host

# This Service gives each pod a DNS name, such as crdt-host-0.crdt-host-peers.
apiVersion: v1
kind: Service
metadata:
  name: crdt-host-peers
spec:
  clusterIP: None
  # An empty host needs a peer to become ready.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: crdt-host }
  ports:
    - { name: links, port: 4433, targetPort: links, protocol: UDP }
---
# Clients reach a ready host through this name.
apiVersion: v1
kind: Service
metadata:
  name: crdt-host
spec:
  selector: { app.kubernetes.io/name: crdt-host }
  ports:
    - { name: http, port: 8080, targetPort: http }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: crdt-host
spec:
  maxUnavailable: 1
  # Otherwise a pod that cannot become ready can block the drain of its machine.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: { app.kubernetes.io/name: crdt-host }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: crdt-host
spec:
  replicas: 3
  serviceName: crdt-host-peers
  # On the first start, no pod is ready without the others. With this policy, an update can delete a healthy pod although
  # another one is down, so update only while all pods are ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: crdt-host }
  template:
    metadata:
      labels: { app.kubernetes.io/name: crdt-host }
    spec:
      # Otherwise a Service such as crdt-host-app adds variables that look like options.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # Keep this three seconds or more above the sum of --stop-notice and --stop-timeout.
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
            matchLabels: { app.kubernetes.io/name: crdt-host }
      containers:
        - name: host
          image: registry.example.org/crdt-host:0.3.0
          env:
            - name: CRDT_HOST_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            # List each pod. An empty pod then waits for the data of the others, even if they are pending. The name of the
            # Service would omit those. Extend the list together with `replicas`, but shorten it only after a removed pod has
            # stopped, because the edit restarts another one. Then retire the name of the removed pod.
            - name: CRDT_HOST_PEER
              value: crdt-host-0.crdt-host-peers:4433,crdt-host-1.crdt-host-peers:4433,crdt-host-2.crdt-host-peers:4433
            - { name: CRDT_HOST_DATA, value: /data/host }
            - { name: CRDT_HOST_CERTS, value: /etc/crdt-host/certs }
            - { name: CRDT_HOST_TOKENS, value: /etc/crdt-host/tokens/tokens.txt }
            # Requests arrive until all nodes have removed the pod from the Service.
            - { name: CRDT_HOST_STOP_NOTICE, value: "3" }
            - { name: CRDT_HOST_MAX_DOCUMENTS, value: "100000" }
            - { name: CRDT_HOST_LOG_FORMAT, value: json }
          ports:
            - { name: http, containerPort: 8080 }
            - { name: links, containerPort: 4433, protocol: UDP }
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
            requests: { cpu: 250m, memory: 512Mi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: certs, mountPath: /etc/crdt-host/certs, readOnly: true }
            - { name: tokens, mountPath: /etc/crdt-host/tokens, readOnly: true }
      volumes:
        - name: certs
          secret: { secretName: crdt-host-certs, defaultMode: 0440 }
        - name: tokens
          secret: { secretName: crdt-host-tokens, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
