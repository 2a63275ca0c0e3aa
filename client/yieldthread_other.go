//go:build !linux

package client

// yieldThread does nothing on this system: see returningCallers.await.
func yieldThread() {}
