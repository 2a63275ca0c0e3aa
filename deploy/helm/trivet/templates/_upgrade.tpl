{{/* Fails if these values would harm the running cluster, or the one whose volumes an uninstall has kept. */}}
{{- define "trivet.checkUpgrade" -}}
{{- $name := include "trivet.name" . -}}
{{- $members := int .Values.members -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- with dig "metadata" "annotations" "trivet/operation" "" . -}}
    {{- fail (printf "an operation is unfinished: run kubectl trivet %s first" (fromJson .).command) -}}
  {{- end -}}
  {{- if ne (int .spec.replicas) $members -}}
    {{- fail (printf "the cluster has %d members, but the values say %d: correct the value members, or run kubectl trivet scale %d first" (int .spec.replicas) $members $members) -}}
  {{- end -}}
  {{- range (first .spec.template.spec.containers).env -}}
    {{- if and (eq .name "TRIVET_CERTS") (not $.Values.secured) -}}
      {{- fail "a secured cluster cannot become unsecured: set secured to true" -}}
    {{- end -}}
  {{- end -}}
{{- else -}}
  {{- $kept := 0 -}}
  {{- range $n := until 5 -}}
    {{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name $n) -}}
      {{- $kept = ternary 3 5 (lt $n 3) -}}
    {{- end -}}
  {{- end -}}
  {{- if and $kept (ne $kept $members) -}}
    {{- fail (printf "the namespace has the volumes of a cluster of %d members: set members to %d" $kept $kept) -}}
  {{- end -}}
{{- end -}}
{{- end }}
