# Generated from deploy/helm by make manifests. To use a copy, see docs/reference/kubernetes.md.
# Where members reach each other. They must find one another before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: trivet-members
  labels: {app.kubernetes.io/name: trivet}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: trivet}
  ports:
    - {name: peer, port: 7171}
    - {name: api, port: 7071}
---
# For clients: the members that are ready.
apiVersion: v1
kind: Service
metadata:
  name: trivet
  labels: {app.kubernetes.io/name: trivet}
spec:
  selector: {app.kubernetes.io/name: trivet}
  ports:
    - {name: api, port: 7071}
---
# Node drains evict one member at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: trivet
  labels: {app.kubernetes.io/name: trivet}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: trivet}
---
# The API is open to this namespace and to those labeled trivet-access=true, such as that of Prometheus. The peer port is
# open only to members. This has no effect unless the network plugin enforces policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: trivet
  labels: {app.kubernetes.io/name: trivet}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: trivet}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels: {trivet-access: "true"}
      ports:
        - {port: api}
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: trivet}
      ports:
        - {port: peer}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: trivet
  labels: {app.kubernetes.io/name: trivet}
spec:
  serviceName: trivet-members
  # Run kubectl trivet scale first, and then set this number to match.
  replicas: 3
  # After a full stop, all start together: none is ready without a majority. Updates go one by one, but need
  # the rollout policy to wait for every member that is down.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: trivet}
  template:
    metadata:
      labels: {app.kubernetes.io/name: trivet}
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
      # Two members on one machine would be lost together.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: trivet}
      # DoNotSchedule excludes nodes without a zone, and strands members whose volumes share one.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: trivet}
      containers:
        - name: trivet
          image: trivet:v0.12.0
          imagePullPolicy: IfNotPresent
          env:
            - name: TRIVET_ID
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: TRIVET_DATA
              value: /var/lib/trivet/data
            - name: TRIVET_INITIAL_CLUSTER
              value: trivet-0=trivet-0.trivet-members:7171,trivet-1=trivet-1.trivet-members:7171,trivet-2=trivet-2.trivet-members:7171
            - name: TRIVET_JOIN # for a member that has lost its volume, or that was added later
              value: http://trivet:7071
            - name: TRIVET_ADVERTISE_PEER
              value: $(TRIVET_ID).trivet-members:7171
            - name: TRIVET_ADVERTISE_API
              value: http://$(TRIVET_ID).trivet-members.$(NAMESPACE).svc:7071
            - name: TRIVET_INSECURE
              value: "true"
            - name: TRIVET_ALLOW_HOST # the names that clients use; localhost is for kubectl port-forward
              value: trivet,trivet.$(NAMESPACE),trivet.$(NAMESPACE).svc,trivet.$(NAMESPACE).svc.cluster.local,$(TRIVET_ID).trivet-members.$(NAMESPACE).svc.cluster.local,localhost
            - name: TRIVET_SHUTDOWN_DELAY # keep serving after SIGTERM until the Service stops sending connections
              value: 5s
          ports:
            - {name: api, containerPort: 7071}
            - {name: peer, containerPort: 7171}
          # It responds once it has loaded its data directory, which may take minutes.
          startupProbe:
            httpGet: {path: /livez, port: api}
            periodSeconds: 2
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /livez, port: api}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: api}
            periodSeconds: 2
            timeoutSeconds: 2
          # The storage quota follows the memory limit and the volume size: see docs/sizing.md.
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/trivet}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Gi}}
