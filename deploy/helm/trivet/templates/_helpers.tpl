{{/*
The name of the StatefulSet, and the prefix of all other names. Unlike a release's name, it must begin with a letter,
have no dots, and leave room for suffixes. objectName in cmd/kubectl-trivet applies the same rule.
*/}}
{{- define "trivet.name" -}}
{{- $name := replace "." "-" .Release.Name -}}
{{- if not (hasPrefix "trivet" $name) }}{{ $name = print "trivet-" $name }}{{ end -}}
{{- if gt (len $name) 40 }}{{ $name = print (trunc 32 $name) (sha256sum $name | trunc 8) }}{{ end -}}
{{- if regexMatch "-(backup|members)$" $name -}}
  {{- fail (printf "the name %s would collide with the objects of another release: choose a release name that does not end in backup or members" $name) -}}
{{- end -}}
{{- $name -}}
{{- end }}

{{- define "trivet.placement" }}
      {{- range $field, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" }}
      {{- if $value }}
      {{ $field }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
{{- end }}

{{/* toJson keeps a large number out of scientific notation. */}}
{{- define "trivet.env" }}
            {{- range $name, $value := . }}
            - {name: {{ quote $name }}, value: {{ ternary $value (toJson $value) (kindIs "string" $value) | quote }}}
            {{- end }}
{{- end }}
