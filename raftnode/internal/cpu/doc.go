// Package cpu provides a Yielder, which lets runnable goroutines join a batch before it is closed.
// It affects performance only.
package cpu
