// Package hosttune has Go's runtime and the kernel give a node what it needs, and no more: memory for
// garbage, processors, wake-ups, a quick end.
//
// Its rule: nothing depends on it but speed and memory. What a user has set (GOGC, GOMEMLIMIT,
// GOMAXPROCS, a timer slack) is left as it is.
//
// Reading order: garbage.go, processors.go, collections.go, monitor.go, keeper.go; each says what it gains.
package hosttune
