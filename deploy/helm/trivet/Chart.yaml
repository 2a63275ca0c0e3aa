apiVersion: v2
name: trivet
description: A key-value store replicated with Raft
type: application
version: 0.11.0
appVersion: v0.11.0
kubeVersion: ">=1.30.0-0"
