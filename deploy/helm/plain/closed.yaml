apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: trivet
spec:
  template:
    spec:
      {{- include "trivet.certificates" . }}
      containers:
        - name: trivet
          env:
            # Repeated so that they stay ahead of the variables that refer to them.
            - name: TRIVET_ID
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: TRIVET_INSECURE
              $patch: delete
            - name: TRIVET_CERTS
              value: /var/lib/trivet/certs
            - name: TRIVET_JOIN
              value: https://trivet:7071
            - name: TRIVET_JOIN_TOKEN_FILE
              value: /join/$(TRIVET_ID)
            - name: TRIVET_ADVERTISE_API
              value: https://$(TRIVET_ID).trivet-members.$(NAMESPACE).svc:7071
          volumeMounts:
            - {name: join, mountPath: /join, readOnly: true}
          startupProbe:
            httpGet: {scheme: HTTPS}
          livenessProbe:
            httpGet: {scheme: HTTPS}
          readinessProbe:
            httpGet: {scheme: HTTPS}
