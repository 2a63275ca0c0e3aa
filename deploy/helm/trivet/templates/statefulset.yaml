{{- include "trivet.checkUpgrade" . -}}
{{- $name := include "trivet.name" . -}}
{{- $scheme := ternary "https" "http" .Values.secured -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {app.kubernetes.io/name: {{ $name }}}
spec:
  serviceName: {{ $name }}-members
  # Run kubectl trivet scale first, and then set this number to match.
  replicas: {{ .Values.members }}
  # After a full stop, all start together: none is ready without a majority. Updates go one by one, but need
  # the rollout policy to wait for every member that is down.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  template:
    metadata:
      labels: {app.kubernetes.io/name: {{ $name }}}
    spec:
      terminationGracePeriodSeconds: 30
      enableServiceLinks: false # their TRIVET_* variables would look like settings
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      {{- include "trivet.placement" . }}
      {{- if .Values.oneMemberPerNode }}
      # Two members on one machine would be lost together.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: {{ $name }}}
      {{- end }}
      # DoNotSchedule excludes nodes without a zone, and strands members whose volumes share one.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" .Values.requireZoneSpread }}
          labelSelector:
            matchLabels: {app.kubernetes.io/name: {{ $name }}}
      {{- if .Values.secured }}
      {{- include "trivet.certificates" . }}
      {{- end }}
      containers:
        - name: trivet
          image: {{ .Values.image }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          env:
            - name: TRIVET_ID
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: TRIVET_DATA
              value: /var/lib/trivet/data
            - name: TRIVET_INITIAL_CLUSTER
              value: {{ range $n := until (int .Values.members) }}{{ if $n }},{{ end }}{{ $name }}-{{ $n }}={{ $name }}-{{ $n }}.{{ $name }}-members:7171{{ end }}
            - name: TRIVET_JOIN # for a member that has lost its volume, or that was added later
              value: {{ $scheme }}://{{ $name }}:7071
            - name: TRIVET_ADVERTISE_PEER
              value: $(TRIVET_ID).{{ $name }}-members:7171
            - name: TRIVET_ADVERTISE_API
              value: {{ $scheme }}://$(TRIVET_ID).{{ $name }}-members.$(NAMESPACE).svc:7071
            {{- if .Values.secured }}
            - name: TRIVET_CERTS
              value: /var/lib/trivet/certs
            - name: TRIVET_JOIN_TOKEN_FILE
              value: /join/$(TRIVET_ID)
            {{- else }}
            - name: TRIVET_INSECURE
              value: "true"
            {{- end }}
            - name: TRIVET_ALLOW_HOST # the names that clients use; localhost is for kubectl port-forward
              value: {{ $name }},{{ $name }}.$(NAMESPACE),{{ $name }}.$(NAMESPACE).svc,{{ $name }}.$(NAMESPACE).svc.{{ .Values.clusterDomain }},$(TRIVET_ID).{{ $name }}-members.$(NAMESPACE).svc.{{ .Values.clusterDomain }},localhost{{ range .Values.extraHosts }},{{ . }}{{ end }}
            - name: TRIVET_SHUTDOWN_DELAY # keep serving after SIGTERM until the Service stops sending connections
              value: {{ .Values.shutdownDelay }}
            {{- with .Values.auditPrefixes }}
            - name: TRIVET_AUDIT_PREFIX # Kubernetes reads $$ as a literal $
              value: {{ join "," . | replace "$" "$$" | quote }}
            {{- end }}
            {{- include "trivet.env" .Values.env }}
          ports:
            - {name: api, containerPort: 7071}
            - {name: peer, containerPort: 7171}
          # It responds once it has loaded its data directory, which may take minutes.
          startupProbe:
            httpGet: {path: /livez, port: api{{ if .Values.secured }}, scheme: HTTPS{{ end }}}
            periodSeconds: 2
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /livez, port: api{{ if .Values.secured }}, scheme: HTTPS{{ end }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: api{{ if .Values.secured }}, scheme: HTTPS{{ end }}}
            periodSeconds: 2
            timeoutSeconds: 2
          # The storage quota follows the memory limit and the volume size: see docs/sizing.md.
          resources:
            requests: {cpu: {{ .Values.cpu }}, memory: {{ .Values.memory }}}
            limits: {memory: {{ .Values.memory }}{{ with .Values.cpuLimit }}, cpu: {{ . }}{{ end }}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            {{- if .Values.secured }}
            - {name: join, mountPath: /join, readOnly: true}
            {{- end }}
            - {name: data, mountPath: /var/lib/trivet}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.storage.size }}}}
