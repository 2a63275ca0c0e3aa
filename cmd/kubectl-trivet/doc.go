// Command kubectl-trivet is a kubectl plugin that operates a cluster installed from deploy/helm or deploy/kubernetes.
// It runs kubectl, and through it the trivet binary in the cluster's own image.
//
// Every operation follows these rules:
//
//  1. It changes nothing before the operator has confirmed it, and stops at the first error.
//  2. It can be killed between any two calls of kubectl, and finishes when it is run again. Whatever it cannot
//     observe later, it records in Kubernetes beforehand: see joins.go and operation.go.
//  3. It deletes a volume only in deleteVolume, once the leader has confirmed that the member is removed.
//  4. Secrets travel on standard input, never in arguments.
package main
