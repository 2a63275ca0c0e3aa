// Package hosttune adapts the Go runtime to a member's load. It affects only speed and memory use. An
// environment variable disables each of these adjustments:
//
//	garbage.go     GC percentage                      GOGC or GOMEMLIMIT
//	processors.go  number of processors               GOMAXPROCS
//	monitor.go     timer slack of the monitor thread  TRIVET_TIMER_SLACK=off
//
// Heap defragmentation (fragments.go) is always enabled.
package hosttune
