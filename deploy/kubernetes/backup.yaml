# Generated from deploy/helm by make manifests. To use a copy, see docs/reference/kubernetes.md.
# A continuous backup of the cluster. If that is secured, it needs the Secret trivet-backup: see docs/kubernetes.md.
# Bind a role for the bucket to this account, or put an access key in the Secret trivet-backup-s3.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: trivet-backup
---
# For Prometheus, as a static target of the job trivet-backup: the scrape then fails while there is no pod.
apiVersion: v1
kind: Service
metadata:
  name: trivet-backup
  labels: {app.kubernetes.io/name: trivet-backup}
spec:
  selector: {app.kubernetes.io/name: trivet-backup}
  ports:
    - {name: metrics, port: 7271}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: trivet-backup
  labels: {app.kubernetes.io/name: trivet-backup} # not the members' label, which the Services select
spec:
  replicas: 1 # two may overlap during an update: they can share a target
  selector:
    matchLabels: {app.kubernetes.io/name: trivet-backup}
  template:
    metadata:
      labels: {app.kubernetes.io/name: trivet-backup}
    spec:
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
        - name: backup
          image: trivet:v0.12.0
          imagePullPolicy: IfNotPresent
          args: [backup, run]
          env:
            - {name: TRIVET_TO, value: "s3://BUCKET/trivet"}
            - {name: TRIVET_S3_REGION, value: "us-east-1"} # the bucket's region
            - {name: TRIVET_SPOOL, value: /tmp}
            - {name: TRIVET_METRICS_LISTEN, value: ":7271"}
            # For the unsecured variant, use http, and delete the two variables below and the volume `credentials`.
            - {name: TRIVET_ENDPOINTS, value: "https://trivet:7071"}
            - {name: TRIVET_CA, value: /credentials/ca.crt}
            - {name: TRIVET_TOKEN_FILE, value: /credentials/token}
          envFrom:
            - secretRef: {name: trivet-backup-s3, optional: true}
          ports:
            - {name: metrics, containerPort: 7271}
          # Verifying a snapshot takes as much memory as a member, and the spool holds one snapshot.
          resources:
            requests: {cpu: 100m, memory: 1Gi, ephemeral-storage: 1Gi}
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
          secret: {secretName: trivet-backup, defaultMode: 0440}
        - name: spool
          emptyDir: {}
