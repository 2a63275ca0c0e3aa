package gate

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// firstRaiseWait is how long after its start a cluster may take to raise its level, if all members allow that.
const firstRaiseWait = 500 * time.Millisecond

// markTTLs returns the commands as they go into the log. From store.LevelRealTime, it marks those that start a
// TTL as RealTime. Below that level, it replaces those that have ttl_pauses by copies without it, because older
// members do not know the field. An unmarked TTL pauses even if the level rises before it is applied.
//
// The operations are not modified, so a retry has the same fingerprint at either level.
func (g *Gate) markTTLs(ctx context.Context, commands []*trivetpb.Command) []*trivetpb.Command {
	first := slices.IndexFunc(commands, func(c *trivetpb.Command) bool { return store.StartsTTL(c.GetOp()) })
	if first < 0 {
		return commands
	}
	if g.hasRealTime(ctx) {
		for _, c := range commands[first:] {
			c.RealTime = store.StartsTTL(c.GetOp())
		}
		return commands
	}
	commands = slices.Clone(commands)
	for i, c := range commands {
		if asksToPause(c.GetOp()) {
			commands[i] = proto.CloneOf(c)
			clearPauses(commands[i].GetOp())
		}
	}
	return commands
}

// hasRealTime reports whether TTLs run in real time. In a cluster that has just been created, it waits briefly
// for the level to rise, so that the first TTLs are like all later ones.
func (g *Gate) hasRealTime(ctx context.Context) bool {
	data := g.node.Store()
	has := func() bool { return data.Level() >= store.LevelRealTime }
	if !has() && data.KnownLevel() >= store.LevelRealTime && data.ClockMS() < uint64(firstRaiseWait.Milliseconds()) {
		ctx, cancel := context.WithDeadline(ctx, g.firstRaiseBy())
		defer cancel()
		await(ctx, has)
	}
	return has()
}

func asksToPause(op *trivetpb.Op) bool {
	txn := op.GetTxn()
	return op.GetPut().GetTtlPauses() || slices.ContainsFunc(txn.GetThen(), asksToPause) || slices.ContainsFunc(txn.GetElse(), asksToPause)
}

func clearPauses(op *trivetpb.Op) {
	if put := op.GetPut(); put != nil {
		put.TtlPauses = false
	}
	for _, inner := range slices.Concat(op.GetTxn().GetThen(), op.GetTxn().GetElse()) {
		clearPauses(inner)
	}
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
