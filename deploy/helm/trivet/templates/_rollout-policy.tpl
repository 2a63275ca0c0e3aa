{{/* Takes the names of the policy, the StatefulSet and, optionally, the namespace. */}}
{{- define "trivet.rolloutPolicy" -}}
# Pauses a rolling update while a member is down. With podManagementPolicy: Parallel, the StatefulSet controller waits only
# for higher ordinals, and it ignores the PodDisruptionBudget: it would stop trivet-2 although trivet-0 is down.
#
# Do not delete it to install it again. Once the last such binding is gone, an API server stops following StatefulSets until
# it restarts, and the policy has no effect: https://github.com/kubernetes/kubernetes/issues/130887
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ .policy }}
  {{- if .namespace }}
  annotations: {helm.sh/resource-policy: keep}
  {{- end }}
spec:
  failurePolicy: Ignore
  paramKind: {apiVersion: apps/v1, kind: StatefulSet}
  matchConstraints:
    {{- with .namespace }}
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote . }}}
    {{- end }}
    objectSelector:
      matchLabels: {app.kubernetes.io/name: {{ .name }}}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [DELETE]}
  matchConditions:
    - name: by-the-controller
      expression: request.userInfo.username in ['system:serviceaccount:kube-system:statefulset-controller', 'system:kube-controller-manager']
    - name: pod-is-ready
      expression: oldObject.status.?conditions.orValue([]).exists(c, c.type == 'Ready' && c.status == 'True')
  variables:
    - name: position
      expression: int(oldObject.metadata.labels['apps.kubernetes.io/pod-index']) - params.spec.?ordinals.?start.orValue(0)
    - name: replaced # as opposed to scaled away
      expression: >-
        oldObject.metadata.ownerReferences.exists(o, o.uid == params.metadata.uid) &&
        variables.position >= 0 && variables.position < params.spec.replicas
  validations:
    - expression: "!variables.replaced || params.status.?readyReplicas.orValue(0) >= [params.spec.replicas, params.status.replicas].max()"
      message: the rollout is paused until all Trivet members are ready
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ .policy }}
  {{- if .namespace }}
  annotations: {helm.sh/resource-policy: keep}
  {{- end }}
spec:
  policyName: {{ .policy }}
  paramRef: {name: {{ .name }}, parameterNotFoundAction: Allow} # in the pod's namespace
  validationActions: [Deny]
{{- end }}
