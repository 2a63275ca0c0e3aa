package gate

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// markTTLs marks the commands that start a TTL as RealTime. The TTLs of unmarked commands, which stored logs have,
// only pause. The operations are not modified, so the mark does not change the fingerprint of a retry.
func markTTLs(commands []*trivetpb.Command) {
	for _, c := range commands {
		c.RealTime = store.StartsTTL(c.GetOp())
	}
}

// logForm returns the commands as the log of a feature level has them. It copies those that differ, because the
// caller may fingerprint and propose them again.
func logForm(commands []*trivetpb.Command, level uint64) []*trivetpb.Command {
	differs := func(c *trivetpb.Command) bool { return store.NeedsRewrite(c.GetOp(), level) }
	if !slices.ContainsFunc(commands, differs) {
		return commands
	}
	logged := slices.Clone(commands)
	for i, c := range commands {
		if differs(c) {
			logged[i] = proto.CloneOf(c)
			store.RewriteForLog(logged[i].GetOp(), level)
		}
	}
	return logged
}

// refuseTwoDeadlines returns a failed result for each command that store.CheckOneDeadline refuses, and nil for the
// others. The slice is nil if no command has both deadlines. A retry passes, because its first attempt may have been applied
// before the level rose.
func (g *Gate) refuseTwoDeadlines(ctx context.Context, commands []*trivetpb.Command) (results []*trivetpb.Result) {
	data := g.node.Store()
	for i, c := range commands {
		p := store.CheckOneDeadline(c.GetOp(), data.Level())
		if p == nil {
			continue
		}
		if results == nil {
			results = make([]*trivetpb.Result, len(commands))
			// An attempt that another member admitted at the lower level may follow the rise in the log.
			if _, err := g.node.AwaitRead(ctx, raftnode.ReadOptions{}); err != nil {
				for j := range results {
					results[j] = &trivetpb.Result{Problem: g.Problem(err, false)}
				}
				return results
			}
		}
		if !data.MayBeRetry(c) {
			results[i] = &trivetpb.Result{Problem: p}
		}
	}
	return results
}

// NowMS returns the Unix time by which keys expire or, while that is unknown, the time of this member's clock.
func (g *Gate) NowMS() uint64 {
	if now := g.node.WallTime().MajorityMS; now != 0 {
		return now
	}
	return uint64(time.Now().UnixMilli())
}

// LatestMS returns the latest Unix time that a correct clock could show or, without an estimate, the time of this
// member's clock. A deadline that is counted from it is not early.
func (g *Gate) LatestMS() uint64 {
	return cmp.Or(g.node.WallTime().LatestMS, uint64(time.Now().UnixMilli()))
}

// Lease is like store.Store.Lease, but the remaining time of a real-time TTL is that of its earlier deadline.
func (g *Gate) Lease(id uint64) (store.LeaseInfo, bool) {
	info, ok := g.node.Store().Lease(id)
	if info.DeadlineMS != 0 {
		info.LimitRemaining(g.NowMS())
	}
	return info, ok
}
