{{- $name := include "trivet.name" . -}}
# The API is open to this namespace and to those labeled trivet-access=true, such as that of Prometheus. The peer port is
# open only to members. This has no effect unless the network plugin enforces policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {app.kubernetes.io/name: {{ $name }}}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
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
            matchLabels: {app.kubernetes.io/name: {{ $name }}}
      ports:
        - {port: peer}
