{{/* Takes the names of the policy, the StatefulSet and, optionally, the namespace. */}}
{{- define "trivet.rolloutPolicy" -}}
# Pauses a rolling update while a member is down. With podManagementPolicy: Parallel, the StatefulSet controller waits only
# for higher ordinals, and it ignores the PodDisruptionBudget: it would stop trivet-2 although trivet-0 is down.
#
# Do not delete it to install it again. Once the last such binding is gone, an API server stops following StatefulSets until
# it restarts, and the policy has no effect: https://github.com/kubernetes/kubernetes/issues/130887
{{ include "trivet.deletionPolicy" . }}
  paramKind: {apiVersion: apps/v1, kind: StatefulSet}
  variables:
    - name: position
      expression: int(oldObject.metadata.labels['apps.kubernetes.io/pod-index']) - params.spec.?ordinals.?start.orValue(0)
    - name: replaced # as opposed to scaled away
      expression: >-
        oldObject.metadata.?ownerReferences.orValue([]).exists(o, o.uid == params.metadata.uid) &&
        variables.position >= 0 && variables.position < params.spec.replicas
    - name: revision
      expression: oldObject.metadata.labels['controller-revision-hash']
    - name: down
      expression: "[params.spec.replicas, params.status.replicas].max() - params.status.?readyReplicas.orValue(0)"
    # A pod that an unfinished rollout has broken may go, so that the rollout can be corrected. Any other pod that is not ready
    # may have lost its leader only a moment ago, which the status does not show yet.
    - name: broken
      expression: >-
        variables.revision != params.status.?currentRevision.orValue('') &&
        !oldObject.status.?conditions.orValue([]).exists(c, c.type == 'Ready' && c.status == 'True')
  validations:
    - expression: "!variables.replaced || variables.revision != params.status.?updateRevision.orValue(variables.revision)"
      message: the rollout waits until the API server has the current status of the StatefulSet
    - expression: "!variables.replaced || variables.down <= (variables.broken ? 1 : 0)"
      message: the rollout is paused until all Trivet members are ready
{{ include "trivet.deletionBinding" . }}
---
# The StatefulSet counts a pod as ready for some seconds after an eviction has begun. The PodDisruptionBudget does not.
{{- $eviction := merge (dict "policy" (print .policy "-eviction")) . }}
{{ include "trivet.deletionPolicy" $eviction }}
  paramKind: {apiVersion: policy/v1, kind: PodDisruptionBudget}
  validations:
    - expression: >-
        !oldObject.status.?conditions.orValue([]).exists(c, c.type == 'Ready' && c.status == 'True') ||
        !has(oldObject.metadata.ownerReferences) ||
        int(oldObject.metadata.labels['apps.kubernetes.io/pod-index']) >= params.status.expectedPods ||
        params.status.disruptionsAllowed > 0
      message: the rollout is paused until no other Trivet member is stopping or down
{{ include "trivet.deletionBinding" $eviction }}
{{- end }}

{{/* The beginning of a policy for the controller's deletions of running members. */}}
{{- define "trivet.deletionPolicy" -}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ .policy }}
  {{- if .namespace }}
  annotations: {helm.sh/resource-policy: keep}
  {{- end }}
spec:
  failurePolicy: Fail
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
    - name: member-is-running
      expression: >-
        'apps.kubernetes.io/pod-index' in oldObject.metadata.labels &&
        oldObject.status.?containerStatuses.orValue([]).exists(c, c.name == 'trivet' && has(c.state.running))
{{- end }}

{{- define "trivet.deletionBinding" -}}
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
  # The object is in the pod's namespace. Deny would apply to every user, so that nobody could delete the pods after an uninstall.
  paramRef: {name: {{ .name }}, parameterNotFoundAction: Allow}
  validationActions: [Deny]
{{- end }}
