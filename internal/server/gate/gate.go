package gate

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"trivet/internal/cpushare"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// Node is the part of a member that a Gate uses.
type Node interface {
	Propose(ctx context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error)
	AwaitRead(ctx context.Context, o raftnode.ReadOptions) (raftnode.Proof, error)
	Store() *store.Store
	ReachesLeader() bool
	Lagging() bool
	WallTime() store.WallTime
}

// Gate controls access to a member. It is safe for concurrent use.
type Gate struct {
	// CPU is shared by the API's large requests.
	CPU *cpushare.Share

	node         Node
	requireToken bool
	log          *slog.Logger
	// unknownTokens limits the rate of read barriers for unknown tokens.
	unknownTokens *rate.Limiter
	waits         leaderWaits
	// expiryTurn is a semaphore of capacity 1. It serializes the reads that must first delete many overdue
	// keys; see freeExpiries.
	expiryTurn chan struct{}
	deletions  deletionLog
	// levelOf is store.LevelOf. Tests replace it to simulate the commands of a later level.
	levelOf func(*trivetpb.Command) (level uint64, what string)
}

// New returns a member's Gate. With requireToken, callers must authenticate.
func New(node Node, requireToken bool, log *slog.Logger) *Gate {
	return &Gate{
		node: node, requireToken: requireToken, log: log, CPU: cpushare.New(), levelOf: store.LevelOf,
		unknownTokens: rate.NewLimiter(UnknownTokensPerSecond, UnknownTokensAtOnce), expiryTurn: make(chan struct{}, 1),
	}
}

// An older member would stop at a command that it does not know, or apply it differently. The Gate therefore
// proposes a command only once the cluster has reached its feature level.

// NewClusterWait is how long a request waits for a new cluster to reach the newest level, which
// takes about a second. A cluster counts as new while its clock shows less than this.
const NewClusterWait = 3 * time.Second

// levelPause is the polling interval of await.
const levelPause = 20 * time.Millisecond

// CheckLevelAndCommit commits and applies commands, and returns a result for each. It rejects those that some
// members may not support.
func (g *Gate) CheckLevelAndCommit(ctx context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, *trivetpb.Problem) {
	level, what := g.requiredLevel(commands)
	if p := g.AwaitLevel(ctx, level, what); p != nil {
		return g.commitOnlySupported(ctx, commands, p), nil
	}
	if refusals := g.refuseTwoDeadlines(ctx, commands); refusals != nil {
		return g.commitRest(ctx, commands, refusals), nil
	}
	return g.commitAndCheckResults(ctx, commands)
}

// commitAndCheckResults commits commands that all members are known to support. It marks their TTLs first, and
// afterwards logs range deletions and checks the results that are replays.
func (g *Gate) commitAndCheckResults(ctx context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, *trivetpb.Problem) {
	var before uint64
	ranged := slices.ContainsFunc(commands, func(c *trivetpb.Command) bool { return deletesRange(c.GetOp()) })
	if ranged {
		before = g.node.Store().Revision()
	}
	markTTLs(commands)
	results, err := g.node.Propose(ctx, logForm(commands, g.node.Store().Level()))
	if err != nil {
		return nil, g.Problem(err, true)
	}
	if len(results) != len(commands) {
		// The results cannot be matched to the commands.
		return nil, g.Problem(errors.New("the number of results does not match the number of commands"), true)
	}
	if ranged {
		g.logDeletions(commands, results, before)
	}
	if p := g.checkReplays(ctx, commands, results); p != nil {
		return nil, p
	}
	return results, nil
}

// Problem converts a member's error to an API problem. A Problem is returned unchanged. For other errors, write
// marks the outcome as unknown: set it if the cluster may have received a write.
func (g *Gate) Problem(err error, write bool) *trivetpb.Problem {
	var p *trivetpb.Problem
	switch {
	case errors.As(err, &p):
		return p
	case errors.Is(err, context.DeadlineExceeded):
		return &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Unknown: write}
	case errors.Is(err, context.Canceled):
		// Nobody reads this response, because the caller has disconnected.
		return &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Unknown: write, Detail: "the caller closed the connection"}
	default:
		g.log.Error("internal error while serving a request", "write", write, "error", err)
		return &trivetpb.Problem{Code: trivetpb.Code_INTERNAL, Unknown: write, Detail: "see the member's log for details"}
	}
}

// requiredLevel returns the highest level that any of the commands needs, and the name of the
// feature that needs it.
func (g *Gate) requiredLevel(commands []*trivetpb.Command) (level uint64, what string) {
	for _, c := range commands {
		if l, w := g.levelOf(c); l > level {
			level, what = l, w
		}
	}
	return level, what
}

// AwaitLevel returns nil if the cluster has reached the feature level, and otherwise a problem. If the local
// level is too low, it first catches up with the leader. It waits for the level to rise only in a new cluster,
// for at most NewClusterWait or until ctx is done. Elsewhere an upgrade can take arbitrarily long, and a
// waiting request would delay the others in its batch.
func (g *Gate) AwaitLevel(ctx context.Context, level uint64, what string) *trivetpb.Problem {
	data := g.node.Store()
	if data.Level() >= level {
		return nil
	}
	// This member may merely be behind, for example because it has just started, so catch up first.
	if _, err := g.node.AwaitRead(ctx, raftnode.ReadOptions{}); err != nil {
		return g.Problem(err, false)
	}
	if data.ClockMS() < uint64(NewClusterWait.Milliseconds()) {
		await(ctx, func() bool { return data.Level() >= level })
	}
	switch now := data.Level(); {
	case now >= level:
		return nil
	case now < store.MinLevel:
		// The members of the previous release can serve the request. Clients try them after NO_LEADER, whereas
		// some give up after UPGRADING.
		return &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: fmt.Sprintf(
			"the leader keeps the feature level at %d, and this member needs %d for %s: use another member, or run trivet cluster finalize", now, level, what)}
	}
	return upgrading(what)
}

// await polls done until it is true, ctx is done, or NewClusterWait has elapsed.
func await(ctx context.Context, done func() bool) {
	ctx, cancel := context.WithTimeout(ctx, NewClusterWait)
	defer cancel()
	look := time.NewTicker(levelPause)
	defer look.Stop()
	for !done() && ctx.Err() == nil {
		select {
		case <-look.C:
		case <-ctx.Done():
		}
	}
}

func upgrading(what string) *trivetpb.Problem {
	return &trivetpb.Problem{
		Code:   trivetpb.Code_UPGRADING,
		Detail: "the cluster supports " + what + " only after all members are upgraded: complete the upgrade, run trivet cluster finalize if it is held, and retry",
	}
}

// commitOnlySupported commits the commands that the cluster's feature level supports, and fails the others with
// p. A batch may contain the writes of many callers, and only those that need the higher level should fail.
func (g *Gate) commitOnlySupported(ctx context.Context, commands []*trivetpb.Command, p *trivetpb.Problem) []*trivetpb.Result {
	results := make([]*trivetpb.Result, len(commands))
	level := g.node.Store().Level()
	for i, c := range commands {
		needs, what := g.levelOf(c)
		switch {
		case needs <= level:
		case p.Code == trivetpb.Code_UPGRADING:
			results[i] = &trivetpb.Result{Problem: upgrading(what)}
		default:
			results[i] = &trivetpb.Result{Problem: p}
		}
	}
	return g.commitRest(ctx, commands, results)
}

// commitRest commits the commands whose result is nil, and returns results with theirs filled in.
func (g *Gate) commitRest(ctx context.Context, commands []*trivetpb.Command, results []*trivetpb.Result) []*trivetpb.Result {
	var rest []*trivetpb.Command
	for i, c := range commands {
		if results[i] == nil {
			rest = append(rest, c)
		}
	}
	if len(rest) == 0 {
		return results
	}
	proposed, failed := g.commitAndCheckResults(ctx, rest)
	next := 0
	for i := range results {
		switch {
		case results[i] != nil:
		case failed != nil:
			results[i] = &trivetpb.Result{Problem: failed}
		default:
			results[i] = proposed[next]
			next++
		}
	}
	return results
}
