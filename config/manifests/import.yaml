# Copies the streams of the official chart's release `nats`, whose servers are stopped, into the
# release `gust` of the same namespace. docs/migrating.md has the steps.
#
# Name the image in your registry, and a claim for each old server. With accounts run it once for
# each, with --account, --user and --password.
apiVersion: batch/v1
kind: Job
metadata: { name: gust-import }
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      enableServiceLinks: false
      automountServiceAccountToken: false
      # The files of nats-server belong to root, unless its pods had another user: then name that.
      securityContext:
        runAsUser: 0
        seccompProfile: { type: RuntimeDefault }
      containers:
      - name: import
        image: gust:0.1.0
        # Under the name nats-server it has no import.
        command: [gust, import, --from=/old/0, --from=/old/1, --from=/old/2, "--server=nats://gust:4222"]
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: { drop: [ALL] }
        volumeMounts:
        - { name: old-0, mountPath: /old/0, readOnly: true }
        - { name: old-1, mountPath: /old/1, readOnly: true }
        - { name: old-2, mountPath: /old/2, readOnly: true }
      volumes:
      - { name: old-0, persistentVolumeClaim: { claimName: nats-js-nats-0 } }
      - { name: old-1, persistentVolumeClaim: { claimName: nats-js-nats-1 } }
      - { name: old-2, persistentVolumeClaim: { claimName: nats-js-nats-2 } }
