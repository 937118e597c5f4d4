# A daily backup from one ready host. The volume keeps the files for 14 days.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: crdt-host-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 50Gi }
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: crdt-host-backup
spec:
  schedule: "17 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # A job that hangs would prevent all later ones.
      activeDeadlineSeconds: 7200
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
            - name: backup
              image: registry.example.org/crdt-host:0.3.0
              command:
                - sh
                - -ec
                - |
                  # A killed job leaves an incomplete file.
                  rm -f /backups/.backup-*.part
                  code=0
                  crdt-host backup --url http://crdt-host:8080 "/backups/crdt-$(date -u +%Y%m%dT%H%M%SZ).redb" || code=$?
                  # The file is written, but a member was silent. Older files stay, because they may have its data.
                  [ "$code" -ne 3 ] || exit 0
                  [ "$code" -eq 0 ] || exit "$code"
                  find /backups/crdt-*.redb -mtime +13 -delete
              env:
                - { name: CRDT_HOST_TOKEN_FILE, value: /etc/crdt-host/backup/backup.token }
              resources:
                requests: { cpu: 100m, memory: 256Mi }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: backups, mountPath: /backups }
                - { name: token, mountPath: /etc/crdt-host/backup, readOnly: true }
          volumes:
            - name: backups
              persistentVolumeClaim: { claimName: crdt-host-backups }
            - name: token
              secret: { secretName: crdt-host-backup, defaultMode: 0440 }
