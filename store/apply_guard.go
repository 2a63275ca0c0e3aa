package store

import (
	"fmt"
	"slices"

	"trivet/internal/trivetpb"
	"trivet/store/internal/pools"
)

// MaxGuards is the maximum number of guards in a command. Apply enforces it, so it must never
// change.
const MaxGuards = 16

// guard fails unless every lock or partition is held with exactly the given token. The check is atomic with the
// command, so it fences writes to the store itself: a holder that lost its lease while suspended cannot write.
func (a *applier) guard(guards []*trivetpb.Guard) *trivetpb.Problem {
	for i, g := range guards {
		var p *trivetpb.Problem
		if len(g.Pool) > 0 {
			p = a.pools.OwnedWith(g)
		} else {
			_, p = a.heldWith(g.Lock, g.Token)
		}
		if p != nil {
			p.Detail = fmt.Sprintf("guards[%d]: %s", i, p.Detail)
			return p
		}
	}
	return nil
}

// FencedOff reports whether one of the guards names an ownership that has ended. Such a guard never holds again,
// so every copy of the command fails even if the failure is not cached. That is not true of a token that has yet
// to be issued, or of a lock, whose waiters have their tokens before they hold it.
func (st *state) FencedOff(guards []*trivetpb.Guard) bool {
	return slices.ContainsFunc(guards, func(g *trivetpb.Guard) bool {
		return len(g.Pool) > 0 && g.Token <= st.nextToken && st.pools.OwnedWith(g) != nil
	})
}

func checkGuards(c *trivetpb.Command) *trivetpb.Problem {
	if len(c.Guards) == 0 {
		return nil
	}
	if len(c.Guards) > MaxGuards {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the command has %d guards, and may have %d", len(c.Guards), MaxGuards)
	}
	switch c.Command.(type) {
	case *trivetpb.Command_Op,
		*trivetpb.Command_LeaseGrant, *trivetpb.Command_LeaseKeepAlive, *trivetpb.Command_LeaseRevoke,
		*trivetpb.Command_LockAcquire, *trivetpb.Command_LockKeepAlive, *trivetpb.Command_LockRelease, *trivetpb.Command_LockCancel:
	default:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "guards go with operations on keys, leases and locks only")
	}
	for i, g := range c.Guards {
		p := checkLockName(g.Lock)
		switch {
		case len(g.Pool) > 0 && len(g.Lock) > 0:
			p = trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "either a lock or a partition of a pool, not both")
		case len(g.Pool) > 0:
			p = pools.CheckName(g.Pool)
		case g.Partition != 0:
			p = trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a partition requires a pool")
		}
		if p != nil {
			return trivetpb.Problemf(p.Code, "guards[%d]: %s", i, p.Detail)
		}
	}
	return nil
}
