{{- if .Values.podMonitor.enabled -}}
{{- $name := include "trivet.name" . -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels: {{ toJson .Values.podMonitor.labels }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  podMetricsEndpoints:
    - port: api
      relabelings:
        # The alerts tell clusters apart by their job, and another namespace may have a release of the same name.
        - {action: replace, targetLabel: job, replacement: {{ $name }}.{{ .Release.Namespace }}.members}
        # A pod's address changes at every restart.
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
      {{- if .Values.secured }}
      scheme: https
      authorization:
        credentials: {name: {{ $name }}-metrics, key: token}
      tlsConfig:
        serverName: {{ $name }} # the certificates do not cover pod addresses
        ca:
          secret: {name: {{ $name }}-metrics, key: ca.crt}
      {{- end }}
{{- if .Values.backup.to }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}-backup
  labels: {{ toJson .Values.podMonitor.labels }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}-backup}
  podMetricsEndpoints:
    - port: metrics
      relabelings: # the alerts identify a directory by its instance, which must therefore outlast the pod
        - {action: replace, targetLabel: instance, replacement: {{ $name }}-backup.{{ .Release.Namespace }}}
{{- end }}
{{- end }}
