package serve

import (
	"context"
	"sync/atomic"

	"trivet/cmd/trivet/internal/hosttune"
	"trivet/raftnode"
)

// tuneHost adapts the garbage collector and GOMAXPROCS to the load of the member that cfg describes, until ctx
// is done. Call opened with the member once it is open.
func tuneHost(ctx context.Context, cfg *raftnode.Config) (opened func(*raftnode.Node)) {
	var serving atomic.Pointer[raftnode.Node]
	var restoring atomic.Bool
	hosttune.BoundGarbage(ctx, func() hosttune.Phase {
		switch node := serving.Load(); {
		case restoring.Load():
			return hosttune.Restoring
		case node == nil:
			return hosttune.Opening
		case len(node.Ready(0)) > 0:
			return hosttune.CatchingUp
		}
		return hosttune.Started
	})
	cfg.Restoring = func(int64) (done func()) {
		restoring.Store(true)
		return func() { restoring.Store(false) }
	}
	hosttune.BoundProcessors(ctx, func() bool {
		node := serving.Load()
		return node != nil && holdsAProcessor(node)
	})
	return func(node *raftnode.Node) {
		serving.Store(node)
		go hosttune.BoundFragments(ctx, node.Store().Defragment)
	}
}

// diskUser is the part of raftnode.Node that holdsAProcessor needs.
type diskUser interface {
	LogDirect() bool
	WritesSnapshot() bool
}

// holdsAProcessor reports whether log syncs or a snapshot may occupy a Go processor for milliseconds at a time.
func holdsAProcessor(node diskUser) bool { return !node.LogDirect() || node.WritesSnapshot() }
