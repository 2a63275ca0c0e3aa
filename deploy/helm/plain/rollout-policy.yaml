# Both objects are cluster-scoped, and cover the StatefulSet named trivet in every namespace. They need Kubernetes 1.30.
#
{{ include "trivet.rolloutPolicy" (dict "policy" "trivet-rollout" "name" "trivet") }}
