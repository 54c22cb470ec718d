apiVersion: batch/v1
kind: CronJob
metadata: {name: shop-backup}
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 21600   # a backup may start up to six hours late
  jobTemplate:
    spec:
      activeDeadlineSeconds: 7200  # a backup that hangs would block all later ones
      template:
        spec:
          restartPolicy: Never     # a retry starts again with the first step
          securityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000}
          initContainers:
            - name: create         # curl keeps the mode of an existing file
              image: busybox:1.38.0
              args: [install, -m, "600", /dev/null, /backups/new.tar]
              resources: {requests: {cpu: 100m, memory: 32Mi}}
              volumeMounts: [{name: backups, mountPath: /backups}]
            - name: fetch
              image: curlimages/curl:8.24.0
              command: [sh, -c]    # the host's process list would show a token in the arguments of curl
              args: ['echo "Authorization: Bearer $TOKEN" | curl -fsS -H @- -o /backups/new.tar http://shop-api:8080/api/backup']
              env:
                - {name: TOKEN, valueFrom: {secretKeyRef: {name: shop, key: token}}}
              resources: {requests: {cpu: 100m, memory: 32Mi}}
              volumeMounts: [{name: backups, mountPath: /backups}]
            - name: verify
              image: registry.example/mosaik:1
              args: [verify, /backups/new.tar]
              workingDir: /backups
              resources: {requests: {cpu: 100m, memory: 128Mi}}
              volumeMounts: [{name: backups, mountPath: /backups}]
          containers:
            - name: keep           # one backup per weekday; or upload it to object storage
              image: busybox:1.38.0
              args: [sh, -c, "sync && mv /backups/new.tar /backups/shop-`date +%a`.tar"]
              resources: {requests: {cpu: 100m, memory: 32Mi}}
              volumeMounts: [{name: backups, mountPath: /backups}]
          volumes: [{name: backups, persistentVolumeClaim: {claimName: shop-backups}}]
