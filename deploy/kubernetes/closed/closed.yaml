# Generated from deploy/helm by make manifests. To use a copy, see docs/reference/kubernetes.md.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: trivet
spec:
  template:
    spec:
      # A member renews its certificates, so they are in its volume. Trivet's own image has nothing to unpack them with.
      # A member that was added later gets its own with the token under its name in the Secret trivet-join.
      initContainers:
        - name: certs
          image: busybox:stable
          imagePullPolicy: IfNotPresent
          command: [sh, -euc]
          args:
            - |
              umask 077
              cd /var/lib/trivet
              if [ ! -e certs/ca.crt ] && [ -e "/secret/$POD.tar" ]; then
                mkdir -p certs
                tar -xof "/secret/$POD.tar" -C certs
              fi
              # The kubelet may have opened the keys to fsGroup. If chmod fails and that matters, the member says so.
              [ ! -d certs ] || chmod -R go= certs || true
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 32Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/trivet}
            - {name: certs, mountPath: /secret, readOnly: true}
      volumes:
        - name: certs
          secret: {secretName: trivet-certs, defaultMode: 0440}
        - name: join
          secret: {secretName: trivet-join, optional: true, defaultMode: 0440}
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
