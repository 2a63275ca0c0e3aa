# Generated from deploy/helm by make manifests. To use a copy, see docs/reference/kubernetes.md.
# Runs a command that reads the backup, such as trivet restore. Fill in the arguments. Prefer kubectl trivet restore.
apiVersion: v1
kind: Pod
metadata:
  name: trivet-restore # without the members' label, so that the Services ignore it
spec:
  restartPolicy: Never
  serviceAccountName: trivet-backup
  enableServiceLinks: false
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: trivet
      image: trivet:v0.12.0
      imagePullPolicy: IfNotPresent
      args: [ARGUMENTS]
      env:
        - {name: TRIVET_FROM, value: "s3://BUCKET/trivet"}
        - {name: TRIVET_S3_REGION, value: us-east-1} # the bucket's region
        - {name: TRIVET_SPOOL, value: /tmp}
        # For the unsecured variant, use http, and delete the two variables below and the volume `credentials`.
        - {name: TRIVET_ENDPOINTS, value: "https://trivet:7071"}
        - {name: TRIVET_CA, value: /credentials/ca.crt}
        - {name: TRIVET_TOKEN_FILE, value: /credentials/token}
      envFrom:
        - secretRef: {name: trivet-backup-s3, optional: true}
      # A restore takes as much memory as a member, and the spool holds one snapshot.
      resources:
        requests: {cpu: 500m, memory: 1Gi, ephemeral-storage: 1Gi}
        limits: {memory: 1Gi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: credentials, mountPath: /credentials, readOnly: true}
        - {name: spool, mountPath: /tmp}
  volumes:
    - name: credentials
      secret: {secretName: trivet-restore, defaultMode: 0440}
    - name: spool
      emptyDir: {}
