package httpapi

import (
	"time"

	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// Responses report how long a key has left until it expires. The member looks that up as it responds, so the
// figure is not part of the replicated state, and a replayed response does not repeat an outdated figure.
//
// A follower first waits until it has applied the write. If it is far behind or loading a snapshot, it omits
// the figure unless the request's own TTL determines it, because the responses to forwarded writes must not
// wait that long.

// visibility says whether the local store has a call's writes.
type visibility uint8

const (
	visible visibility = iota
	unchecked
	invisible
)

func (c *call) seesOwnWrites() bool {
	if c.ownWrites == unchecked {
		c.ownWrites = visible
		if c.srv.node.Store().Loading() || !c.srv.node.AwaitForwarded(c.begin()) {
			c.ownWrites = invisible
		}
	}
	return c.ownWrites == visible && !c.srv.node.Store().Loading()
}

// leaseRemainingMS returns the time until a lease expires, which is at least 1. It returns 0 if there is no
// such lease, or if the local store is loading or lacks the call's writes.
func (c *call) leaseRemainingMS(id uint64) uint64 {
	if id == 0 || !c.seesOwnWrites() {
		return 0
	}
	lease, ok := c.srv.node.Store().Lease(id)
	switch {
	case !ok:
		return 0
	case lease.ExpiresAtMS != 0:
		return uint64(max(int64(lease.ExpiresAtMS)-time.Now().UnixMilli(), 1))
	case lease.DeadlineMS != 0 && c.proof.Time.MajorityMS != 0: // a linearizable read already has the time
		lease.LimitRemaining(c.proof.Time.MajorityMS)
	case lease.DeadlineMS != 0:
		lease.LimitRemaining(c.srv.gate.NowMS())
	}
	return max(lease.RemainingMS, 1)
}

// keyRemainingMS is leaseRemainingMS for the current lease of a key. ttlMS is the TTL that the call has
// started, or 0.
func (c *call) keyRemainingMS(key []byte, ttlMS uint64) uint64 {
	if ttlMS != 0 && !c.replayed {
		return ttlMS
	}
	if !c.seesOwnWrites() {
		return 0
	}
	it, _, _ := c.srv.node.Store().Get(key)
	return c.leaseRemainingMS(it.Lease)
}

// mayExpire reports whether the put may leave its key with a lease. Other puts need no lookup.
func mayExpire(put *trivetpb.PutOp) bool {
	return put.GetLease()|put.GetTtlMs()|put.GetExpiresAtMs() != 0 || put.GetKeepLease()
}

// fullTTL returns the TTL that a put starts, or 0 if it starts none, a time may shorten it, or it was rounded up.
func (c *call) fullTTL(put *trivetpb.Op) uint64 {
	if put.GetPut().ExpiresAtMs != 0 || store.NeedsRewrite(put, c.srv.node.Store().Level()) {
		return 0
	}
	return put.GetPut().TtlMs
}

// resultRemainingMS returns the time left for the key of a successful operation, or 0.
func (c *call) resultRemainingMS(operation *trivetpb.Op, res *trivetpb.Result) uint64 {
	switch op := operation.GetOp().(type) {
	case *trivetpb.Op_Get:
		return c.leaseRemainingMS(res.GetGet().GetItem().GetLease())
	case *trivetpb.Op_Touch:
		return c.keyRemainingMS(op.Touch.Key, res.GetTouch().GetTtlMs())
	case *trivetpb.Op_Add:
		return c.keyRemainingMS(op.Add.Key, 0)
	case *trivetpb.Op_Patch:
		return c.keyRemainingMS(op.Patch.Key, 0)
	case *trivetpb.Op_Put:
		if mayExpire(op.Put) {
			return c.keyRemainingMS(op.Put.Key, c.fullTTL(operation))
		}
	}
	return 0
}

// noteRemaining records that the call has written, for later lookups of remaining times; call.propose calls it
// after each proposal. It also adds the key's remaining time to each result that failed with OUT_OF_BOUNDS.
func (c *call) noteRemaining(commands []*trivetpb.Command, results []*trivetpb.Result) {
	c.ownWrites = unchecked
	for i, res := range results {
		c.replayed = c.replayed || res.GetReplayed()
		if res.GetProblem() == nil || res.Problem.Cause() != trivetpb.Code_OUT_OF_BOUNDS {
			continue
		}
		key := res.Problem.Key // a problem names its key only in a transaction
		switch op := commands[i].GetOp().GetOp().(type) {
		case *trivetpb.Op_Add:
			key = op.Add.Key
		case *trivetpb.Op_Patch:
			key = op.Patch.Key
		}
		if ms := c.keyRemainingMS(key, 0); ms != 0 {
			results[i] = proto.CloneOf(res) // copy, because the problem may be shared with a cached result
			results[i].Problem.RemainingMs = ms
		}
	}
}
