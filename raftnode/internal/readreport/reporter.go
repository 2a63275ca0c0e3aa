package readreport

import (
	"context"
	"time"

	"trivet/internal/trivetpb"
	"trivet/store"
)

const (
	// Interval is the least time between two reports of a member.
	Interval = 50 * time.Millisecond
	// timeout ends the wait for a report's result.
	timeout = 5 * time.Second
)

// Member is what a Reporter needs of its member.
type Member interface {
	// Spawn runs f in a goroutine that the member joins when it closes.
	Spawn(f func()) bool
	// DisksFull reports whether the cluster keeps its remaining disk space for writes that free some.
	DisksFull() bool
	// Propose returns once the command has been applied or has failed, or ctx is done.
	Propose(ctx context.Context, c *trivetpb.Command)
}

// Start reports the reads of the store until ctx is done.
func Start(ctx context.Context, s *store.Store, m Member) {
	m.Spawn(func() {
		for await(ctx, s.ReadReportDue()) && await(ctx, time.After(Interval)) {
			if report := s.NextReadReport(); report != nil && !m.DisksFull() {
				ctx, cancel := context.WithTimeout(ctx, timeout)
				m.Propose(ctx, report)
				cancel()
			}
		}
	})
}

// await reports whether the event occurred before ctx was done.
func await[T any](ctx context.Context, event <-chan T) bool {
	select {
	case <-event:
		return true
	case <-ctx.Done():
		return false
	}
}
