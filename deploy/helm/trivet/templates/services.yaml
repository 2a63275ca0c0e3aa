{{- $name := include "trivet.name" . -}}
# Where members reach each other. They must find one another before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-members
  labels: {app.kubernetes.io/name: {{ $name }}}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: {{ $name }}}
  ports:
    - {name: peer, port: 7171}
    - {name: api, port: 7071}
---
# For clients: the members that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {app.kubernetes.io/name: {{ $name }}}
spec:
  selector: {app.kubernetes.io/name: {{ $name }}}
  ports:
    - {name: api, port: 7071}
