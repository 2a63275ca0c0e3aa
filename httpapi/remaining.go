package httpapi

import (
	"time"

	"google.golang.org/protobuf/proto"

	"trivet/trivetpb"
)

// Responses say how long a key has left. The member looks that up as it responds, so the figure is
// not part of the replicated state, and a replay does not report the time of the first response.
//
// A member that is loading a snapshot omits the figure, as one that lags may. It still forwards writes,
// and their responses must not wait for the load.

// leaseRemainingMS returns the time until a lease ends: at least 1, or 0 if there is no such lease.
func (s *Server) leaseRemainingMS(id uint64) uint64 {
	if id == 0 || s.node.Store().Loading() {
		return 0
	}
	lease, ok := s.node.Store().Lease(id)
	switch {
	case !ok:
		return 0
	case lease.ExpiresAtMS != 0:
		return uint64(max(int64(lease.ExpiresAtMS)-time.Now().UnixMilli(), 1))
	}
	return max(lease.RemainingMS, 1)
}

// keyRemainingMS is leaseRemainingMS for the current lease of a key.
func (s *Server) keyRemainingMS(key []byte) uint64 {
	if s.node.Store().Loading() {
		return 0
	}
	it, _, _ := s.node.Store().Get(key)
	return s.leaseRemainingMS(it.Lease)
}

// mayExpire reports whether the put may leave its key with a lease. Other puts need no lookup.
func mayExpire(put *trivetpb.PutOp) bool {
	return put.GetLease()|put.GetTtlMs()|put.GetExpiresAtMs() != 0 || put.GetKeepLease()
}

// resultRemainingMS returns the time left for the key of a successful operation, or 0.
func (s *Server) resultRemainingMS(op *trivetpb.Op, res *trivetpb.Result) uint64 {
	switch op := op.GetOp().(type) {
	case *trivetpb.Op_Get:
		return s.leaseRemainingMS(res.GetGet().GetItem().GetLease())
	case *trivetpb.Op_Touch:
		return s.keyRemainingMS(op.Touch.Key)
	case *trivetpb.Op_Add:
		return s.keyRemainingMS(op.Add.Key)
	case *trivetpb.Op_Patch:
		return s.keyRemainingMS(op.Patch.Key)
	case *trivetpb.Op_Put:
		if mayExpire(op.Put) {
			return s.keyRemainingMS(op.Put.Key)
		}
	}
	return 0
}

// noteRemaining adds the time left to the results that a counter's bound has rejected.
func (s *Server) noteRemaining(commands []*trivetpb.Command, results []*trivetpb.Result) {
	for i, res := range results {
		if res.GetProblem() == nil || res.Problem.Cause() != trivetpb.Code_OUT_OF_BOUNDS {
			continue
		}
		key := res.Problem.Key // in a transaction
		switch op := commands[i].GetOp().GetOp().(type) {
		case *trivetpb.Op_Add:
			key = op.Add.Key
		case *trivetpb.Op_Patch:
			key = op.Patch.Key
		}
		if ms := s.keyRemainingMS(key); ms != 0 {
			results[i] = proto.CloneOf(res) // the store may have remembered the problem
			results[i].Problem.RemainingMs = ms
		}
	}
}

// appendRemaining appends the field remaining_ms, unless it is 0.
func appendRemaining(b []byte, ms uint64) []byte {
	if ms == 0 {
		return b
	}
	return appendNumber(b, `,"remaining_ms":`, ms)
}
