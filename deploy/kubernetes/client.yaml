# Generated from deploy/helm by make manifests. To use a copy, see docs/reference/kubernetes.md.
# An example of a client of the secured cluster. It writes one key and exits. Create its Secret first:
#   kubectl trivet token web -- --write carts/
apiVersion: v1
kind: Pod
metadata:
  name: web
spec:
  restartPolicy: Never
  automountServiceAccountToken: false # Trivet accepts only its own tokens
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    fsGroup: 65532 # lets the process read a Secret with mode 0440
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: web
      image: trivet:v0.12.0
      imagePullPolicy: IfNotPresent
      args: [put, carts/example, hello]
      env:
        # The CLI and the official clients find ca.crt, token and endpoints here.
        - {name: TRIVET_CERTS, value: /trivet}
      resources:
        requests: {cpu: 10m, memory: 128Mi}
        limits: {memory: 128Mi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: trivet, mountPath: /trivet, readOnly: true}
  volumes:
    - name: trivet
      secret: {secretName: web, defaultMode: 0440}
