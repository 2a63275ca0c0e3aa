//go:build !linux

package proc

import (
	"context"
	"time"
)

// AwaitQueueProgress returns false, because it needs Linux's socket diagnostics.
func AwaitQueueProgress(context.Context, string, time.Duration) bool { return false }
