# Fills a new volume for the first host from the newest backup. Use it only as docs/running/kubernetes.md says.
# The StatefulSet finds the claim by its name.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-crdt-host-0
  labels: { app.kubernetes.io/name: crdt-host }
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 10Gi }
---
apiVersion: batch/v1
kind: Job
metadata:
  name: crdt-host-restore
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: restore
          image: registry.example.org/crdt-host:0.3.0
          command:
            - sh
            - -ec
            - |
              # The names are sorted by time, so the last one stays in the variable.
              for newest in /backups/crdt-*.redb; do :; done
              crdt-host restore --data /data/host "$newest"
          resources:
            requests: { cpu: 100m, memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: backups, mountPath: /backups, readOnly: true }
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: data-crdt-host-0 }
        - name: backups
          persistentVolumeClaim: { claimName: crdt-host-backups }
