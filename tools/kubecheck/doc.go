// Package kubecheck runs the Helm chart, the manifests and kubectl trivet in a real Kubernetes cluster, while the
// Go client writes from a pod. make kubernetes-check starts it. Without -context, its test skips itself.
//
// Each step installs Trivet in a new namespace, and deletes that afterwards, so any step can run alone. A step
// fails if an acknowledged write is missing, or if a call fails while the cluster should have a quorum.
// The steps of [Pages] run the manual's own shell blocks. The plugin always runs with a kuberc that makes deletions interactive.
package kubecheck
