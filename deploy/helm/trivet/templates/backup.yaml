{{- if .Values.backup.to -}}
{{- $name := include "trivet.name" . -}}
{{- $scheme := ternary "https" "http" .Values.secured -}}
# A continuous backup of the cluster. If that is secured, it needs the Secret {{ $name }}-backup: see docs/kubernetes.md.

# Bind a role for the bucket to this account, or put an access key in the Secret {{ $name }}-backup-s3.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-backup
  {{- with .Values.backup.serviceAccountAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
---
# For Prometheus, as a static target of the job trivet-backup: the scrape then fails while there is no pod.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-backup
  labels: {app.kubernetes.io/name: {{ $name }}-backup}
spec:
  selector: {app.kubernetes.io/name: {{ $name }}-backup}
  ports:
    - {name: metrics, port: 7271}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-backup
  labels: {app.kubernetes.io/name: {{ $name }}-backup} # not the members' label, which the Services select
spec:
  replicas: 1 # two may overlap during an update: they can share a target
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}-backup}
  template:
    metadata:
      labels: {app.kubernetes.io/name: {{ $name }}-backup}
    spec:
      serviceAccountName: {{ $name }}-backup
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      {{- include "trivet.placement" . }}
      containers:
        - name: backup
          image: {{ .Values.image }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          args: [backup, run]
          env:
            - {name: TRIVET_TO, value: {{ quote .Values.backup.to }}}
            - {name: TRIVET_S3_REGION, value: {{ quote .Values.backup.region }}} # the bucket's region
            - {name: TRIVET_SPOOL, value: /tmp}
            - {name: TRIVET_METRICS_LISTEN, value: ":7271"}
            # For the unsecured variant, use http, and delete the two variables below and the volume `credentials`.
            - {name: TRIVET_ENDPOINTS, value: "{{ $scheme }}://{{ $name }}:7071"}
            {{- if .Values.secured }}
            - {name: TRIVET_CA, value: /credentials/ca.crt}
            - {name: TRIVET_TOKEN_FILE, value: /credentials/token}
            {{- end }}
            {{- include "trivet.env" .Values.backup.env }}
          envFrom:
            - secretRef: {name: {{ $name }}-backup-s3, optional: true}
          ports:
            - {name: metrics, containerPort: 7271}
          # Verifying a snapshot takes as much memory as a member, and the spool holds one snapshot.
          resources:
            requests: {cpu: 100m, memory: {{ .Values.memory }}, ephemeral-storage: {{ .Values.memory }}}
            limits: {memory: {{ .Values.memory }}{{ with .Values.cpuLimit }}, cpu: {{ . }}{{ end }}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            {{- if .Values.secured }}
            - {name: credentials, mountPath: /credentials, readOnly: true}
            {{- end }}
            {{- if .Values.backup.volumeClaim }}
            - {name: target, mountPath: /backup}
            {{- end }}
            - {name: spool, mountPath: /tmp}
      volumes:
        {{- if .Values.secured }}
        - name: credentials
          secret: {secretName: {{ $name }}-backup, defaultMode: 0440}
        {{- end }}
        {{- with .Values.backup.volumeClaim }}
        - name: target
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
        - name: spool
          emptyDir: {}
{{- end }}
