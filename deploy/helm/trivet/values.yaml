# The result of `make image` in your registry. Members, the backup, restores and recoveries all use it.
image: trivet:v0.12.0
# A secured member unpacks its certificates with this image's sh and tar.
initImage: busybox:stable
imagePullPolicy: IfNotPresent
imagePullSecrets: [] # such as [{name: registry}]

# 3 or 5. To change it later, run `kubectl trivet scale` first.
members: 3

# The request and limit of each member and of the backup. The storage quota follows it: see docs/sizing.md.
memory: 1Gi
# The request of each member.
cpu: 500m
# A limit for every container. Set it only if a ResourceQuota requires one.
cpuLimit: ""

# Each member's volume. To grow them, expand the PersistentVolumeClaims. Then, so that new members get that size too,
# run `kubectl delete statefulset trivet --cascade=orphan`, which keeps the pods, and upgrade with the new size.
storage:
  size: 10Gi
  className: "" # the cluster's default

# TLS and API tokens, with certificates from `kubectl trivet certs`. Without them, only a NetworkPolicy protects the data.
secured: true
clusterDomain: cluster.local
# Other names under which clients reach the members, such as that of a load balancer.
extraHosts: []

# Turn this off only to try Trivet on fewer nodes than members.
oneMemberPerNode: true
# With three zones, turn this on before you install. The StorageClass needs volumeBindingMode: WaitForFirstConsumer.
requireZoneSpread: false
nodeSelector: {}
tolerations: []

# These pause a rollout while a member is down, and keep a rollback or a GitOps tool from changing the number of members.
# Installing them takes cluster-wide permissions.
admissionPolicies: true

# How long a member keeps serving after SIGTERM, while the Service stops sending it connections. At most 20s.
shutdownDelay: 5s
# Key prefixes whose writes the members log, such as [carts/]. Never include keys that are secrets, such as those of
# sessions. See docs/restore-a-prefix.md.
auditPrefixes: []
# Other settings of `trivet serve`, such as {TRIVET_LOG_FORMAT: json}.
env: {}

backup:
  # s3://BUCKET/PREFIX, or /backup with volumeClaim. There is no backup if this is empty.
  to: ""
  region: us-east-1
  # An existing claim to mount at /backup. A restore mounts it too, so with several nodes it must be ReadWriteMany.
  volumeClaim: ""
  # For binding a role that has access to the bucket.
  serviceAccountAnnotations: {}
  # Other settings of `trivet backup run`, such as TRIVET_S3_ENDPOINT or TRIVET_AGE_RECIPIENT.
  # Keep the recipient when you rebuild a lost cluster, or its backup may be written unencrypted.
  env: {}

# For the Prometheus Operator.
podMonitor:
  enabled: false
  # The labels that your Prometheus selects.
  labels: {}
