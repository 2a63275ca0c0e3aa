# Generated from deploy/helm by make manifests. To use a copy, see docs/reference/kubernetes.md.
# Runs trivet recover on the volume of a stopped member. Fill in the member's name. Prefer kubectl trivet recover.
apiVersion: v1
kind: Pod
metadata:
  name: trivet-recover # without the members' label, so that the Services ignore it
  annotations:
    peers: SURVIVOR=SURVIVOR.trivet-members:7171
spec:
  restartPolicy: Never
  enableServiceLinks: false
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch # otherwise the member's private keys become group-readable
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: trivet
      image: trivet:v0.12.0
      imagePullPolicy: IfNotPresent
      args: [recover, --data, /var/lib/trivet/data, --peers, /recover/peers, --yes=false]
      resources: # as much memory as a member
        requests: {cpu: 500m, memory: 1Gi}
        limits: {memory: 1Gi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /var/lib/trivet}
        - {name: peers, mountPath: /recover, readOnly: true}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-SURVIVOR}
    - name: peers
      downwardAPI:
        items:
          - path: peers
            fieldRef: {fieldPath: "metadata.annotations['peers']"}
