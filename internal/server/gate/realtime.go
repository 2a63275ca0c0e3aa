package gate

import (
	"cmp"
	"time"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// markTTLs marks the commands that start a TTL as RealTime. The TTLs of unmarked commands, which stored logs have,
// only pause. The operations are not modified, so the mark does not change the fingerprint of a retry.
func markTTLs(commands []*trivetpb.Command) {
	for _, c := range commands {
		c.RealTime = store.StartsTTL(c.GetOp())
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
