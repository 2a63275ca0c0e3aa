# The same members, secured with TLS and API tokens. They need the Secret trivet-certs: see docs/kubernetes.md.
resources: [../open]
patches:
  - path: closed.yaml
