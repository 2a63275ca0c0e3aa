package httpapi

import (
	"context"
	"io"
	"time"

	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

// These are the optional methods of a Node. Adding them to the Node interface would break other
// implementations.
type (
	activityNode interface {
		Activity(ctx context.Context, after uint64) map[string][]*trivetpb.ActivitySample
	}
	activitySink interface{ SetActivity(raftnode.ActivitySource) }
	finalizer    interface{ FinalizeUpgrade(context.Context) error }
	impairedNode interface{ Impaired() bool }
	logNode      interface {
		ReadLog(index uint64, visit func(raftnode.LogEntry) bool) (next uint64, err error)
		AwaitApplied(ctx context.Context, index uint64) error
		PaceLog(w io.Writer) io.Writer
	}
	memberChecker interface {
		CheckNewMember(context.Context, raftnode.NewMember) error
	}
	originNode    interface{ Origin() string }
	pauseNode     interface{ WatchPauses(left time.Duration) }
	readinessNode interface {
		Readiness(maxLag uint64) (_, _ []string)
	}
	recoveredNode   interface{ RecoveredFrom() []string }
	restorePreparer interface {
		PrepareRestore(context.Context, *trivetpb.SnapshotHeader) (raftnode.RestoreRoom, error)
	}
)

// This asserts that *raftnode.Node implements every optional interface. Otherwise a changed signature would
// compile, and silently disable a feature.
var _ interface {
	Node
	UsageSource
	activityNode
	activitySink
	finalizer
	impairedNode
	logNode
	memberChecker
	originNode
	pauseNode
	readinessNode
	recoveredNode
	restorePreparer
	Lagging() bool // for package gate
} = (*raftnode.Node)(nil)
