{{- if .Values.admissionPolicies -}}
{{- $name := include "trivet.name" . -}}
{{- $prefix := print $name "." .Release.Namespace -}}
{{ include "trivet.rolloutPolicy" (dict "policy" (print $prefix ".rollout") "name" $name "namespace" .Release.Namespace) }}
---
# helm rollback and tools that apply the output of helm template skip the chart's check of the number of members.
# kubectl scale remains possible, because it uses a subresource.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $prefix }}.members
spec:
  failurePolicy: Ignore
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}
    resourceRules:
      - {apiGroups: [apps], apiVersions: [v1], resources: [statefulsets], resourceNames: [{{ $name }}], operations: [UPDATE]}
  validations:
    - expression: object.spec.replicas == oldObject.spec.replicas || request.?options.?fieldManager.orValue('') == 'kubectl-trivet'
      message: change the number of members with kubectl trivet scale
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $prefix }}.members
spec:
  policyName: {{ $prefix }}.members
  validationActions: [Deny]
{{- end }}
