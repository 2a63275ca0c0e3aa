// Package samples says what the processors of a machine work on while a closed loop is
// measured: servers, load generator and kernel together, as Linux's perf samples them.
// A profile of one process does not tell where the time of four of them goes, nor what
// the kernel does for them.
//
// servers.go collects profiles of the servers alone, which the compiler optimises for.
package samples
