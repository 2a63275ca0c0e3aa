// Package hosttune adapts the Go runtime to a member's load. It affects only speed and memory use.
// Each adjustment is disabled by an environment variable:
//
//	garbage.go     GC percentage                      GOGC or GOMEMLIMIT
//	processors.go  number of processors               GOMAXPROCS
//	monitor.go     timer slack of the monitor thread  TRIVET_TIMER_SLACK=off
package hosttune
