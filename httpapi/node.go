package httpapi

import (
	"context"
	"io"
	"time"

	"trivet/internal/server/gate"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

// Node is what a Server needs of a member. *raftnode.Node implements it, and documents its methods. The interface
// exists for tests, and may gain methods in any release.
type Node interface {
	gate.Node
	Membership
	UsageSource

	ID() string
	ClusterID() string
	Origin() string
	RecoveredFrom() []string
	Done() <-chan struct{}

	AwaitForwarded(ctx context.Context) bool
	WatchPauses(left time.Duration)

	Status() raftnode.Status
	Cluster(ctx context.Context) (raftnode.ClusterStatus, error)
	Readiness(maxLag uint64) (reasons, public []string)
	Impaired() bool
	Stats() raftnode.Stats
	Activity(ctx context.Context, after uint64) map[string][]*trivetpb.ActivitySample
	Probe(ctx context.Context, since time.Time) map[string]raftnode.Probe
	SetActivity(raftnode.ActivitySource)

	Pace(w io.Writer) io.Writer
	PaceLog(w io.Writer) io.Writer
	ReadLog(index uint64, visit func(raftnode.LogEntry) bool) (next uint64, err error)
	AwaitApplied(ctx context.Context, index uint64) error
	PrepareRestore(ctx context.Context, file *trivetpb.SnapshotHeader) (raftnode.RestoreRoom, error)
}

var _ Node = (*raftnode.Node)(nil)
