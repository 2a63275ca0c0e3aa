// Package kube runs kube-apiserver and kube-controller-manager on loopback, and checks what their
// clients observe. There is no scheduler or kubelet, so pods stay pending.
package kube
