{{/* The parts of a secured member's pod that give it its certificates and join token. */}}
{{- define "trivet.certificates" }}
{{- $name := include "trivet.name" . }}
      # A member renews its certificates, so they are in its volume. Trivet's own image has nothing to unpack them with.
      # A member that was added later gets its own with the token under its name in the Secret {{ $name }}-join.
      initContainers:
        - name: certs
          image: {{ .Values.initImage }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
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
            limits: {memory: 32Mi{{ with .Values.cpuLimit }}, cpu: {{ . }}{{ end }}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/trivet}
            - {name: certs, mountPath: /secret, readOnly: true}
      volumes:
        - name: certs
          secret: {secretName: {{ $name }}-certs, defaultMode: 0440}
        - name: join
          secret: {secretName: {{ $name }}-join, optional: true, defaultMode: 0440}
{{- end }}
