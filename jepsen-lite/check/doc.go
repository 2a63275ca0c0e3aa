// Package check verifies a history against the cluster's guarantees. Each checker is a pure
// function, tested with both valid and invalid histories.
//
// An OK call took effect between its invocation and its return. A Fail call never took effect. An
// Info call may have taken effect at any time after its invocation, or not at all. A checker that
// times out reports inconclusive, never valid.
//
// Start with result.go. register.go uses porcupine; append.go, graph.go and cycles.go find cycles
// as Elle does; vacuous.go and service.go check the run itself.
package check
