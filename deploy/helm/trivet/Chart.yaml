apiVersion: v2
name: trivet
description: A key-value store replicated with Raft
type: application
version: 0.12.0
appVersion: v0.12.0
kubeVersion: ">=1.30.0-0"
