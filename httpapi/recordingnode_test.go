package httpapi

import (
	"context"
	"sync"

	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
)

// recordingNode records proposals without applying them. The test sets the results; the default is success.
type recordingNode struct {
	*soloNode
	mu       sync.Mutex
	commands []*trivetpb.Command
	resultOf func(command *trivetpb.Command) *trivetpb.Result
}

func newRecordingNode(resultOf func(command *trivetpb.Command) *trivetpb.Result) *recordingNode {
	n := &recordingNode{soloNode: newSoloNode(), resultOf: resultOf}
	n.onPropose = func(_ context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
		n.mu.Lock()
		defer n.mu.Unlock()
		var results []*trivetpb.Result
		for _, c := range commands {
			n.commands = append(n.commands, proto.Clone(c).(*trivetpb.Command))
			if n.resultOf != nil {
				results = append(results, n.resultOf(c))
			} else {
				results = append(results, done(c))
			}
		}
		return results, nil
	}
	return n
}

// taken returns the commands proposed since its last call.
func (n *recordingNode) taken() []*trivetpb.Command {
	n.mu.Lock()
	defer n.mu.Unlock()
	commands := n.commands
	n.commands = nil
	return commands
}

// done returns a plausible successful result for the command.
func done(c *trivetpb.Command) *trivetpb.Result {
	r := &trivetpb.Result{Revision: 2}
	switch c := c.Command.(type) {
	case *trivetpb.Command_Op:
		switch op := c.Op.Op.(type) {
		case *trivetpb.Op_Put:
			r.Result = &trivetpb.Result_Put{Put: &trivetpb.PutResult{Version: 1, Created: true}}
		case *trivetpb.Op_Delete:
			r.Result = &trivetpb.Result_Delete{Delete: &trivetpb.DeleteResult{Deleted: 1}}
		case *trivetpb.Op_Add:
			r.Result = &trivetpb.Result_Add{Add: &trivetpb.AddResult{Value: 1}}
		case *trivetpb.Op_Txn:
			txn := &trivetpb.TxnResult{Succeeded: true}
			for _, op := range op.Txn.Then {
				txn.Results = append(txn.Results, done(&trivetpb.Command{Command: &trivetpb.Command_Op{Op: op}}))
			}
			r.Result = &trivetpb.Result_Txn{Txn: txn}
		case *trivetpb.Op_Get:
			r.Result = &trivetpb.Result_Get{Get: &trivetpb.GetResult{}}
		case *trivetpb.Op_Range:
			r.Result = &trivetpb.Result_Range{Range: &trivetpb.RangeResult{}}
		}
	case *trivetpb.Command_LeaseGrant:
		r.Result = &trivetpb.Result_Lease{Lease: &trivetpb.LeaseResult{Lease: 77, TtlMs: c.LeaseGrant.TtlMs}}
	case *trivetpb.Command_LeaseKeepAlive:
		r.Result = &trivetpb.Result_Lease{Lease: &trivetpb.LeaseResult{Lease: c.LeaseKeepAlive.Lease, TtlMs: 10_000}}
	case *trivetpb.Command_LeaseRevoke:
		r.Result = &trivetpb.Result_Lease{Lease: &trivetpb.LeaseResult{Lease: c.LeaseRevoke.Lease, Deleted: 3}}
	case *trivetpb.Command_LockAcquire:
		r.Result = &trivetpb.Result_Lock{Lock: &trivetpb.LockResult{Holder: &trivetpb.LockHolder{Token: 9, Lease: 77, Owner: c.LockAcquire.Owner, TtlMs: c.LockAcquire.TtlMs}}}
	case *trivetpb.Command_LockKeepAlive:
		r.Result = &trivetpb.Result_Lock{Lock: &trivetpb.LockResult{Holder: &trivetpb.LockHolder{Token: c.LockKeepAlive.Token, Lease: 77, TtlMs: 10_000}}}
	case *trivetpb.Command_LockRelease, *trivetpb.Command_LockCancel:
		r.Result = &trivetpb.Result_Lock{Lock: &trivetpb.LockResult{}}
	case *trivetpb.Command_SessionOpen:
		r.Result = &trivetpb.Result_Session{Session: &trivetpb.SessionResult{Session: 88, TtlMs: c.SessionOpen.TtlMs}}
	case *trivetpb.Command_SessionKeepAlive:
		r.Result = &trivetpb.Result_Session{Session: &trivetpb.SessionResult{Session: c.SessionKeepAlive.Session, TtlMs: 60_000}}
	case *trivetpb.Command_SessionClose:
		r.Result = &trivetpb.Result_Session{Session: &trivetpb.SessionResult{Session: c.SessionClose.Session}}
	case *trivetpb.Command_PoolJoin:
		r.Result = &trivetpb.Result_Pool{Pool: &trivetpb.PoolResult{Created: c.PoolJoin.Token == 0, Token: 17, Lease: 77, TtlMs: 10_000}}
	case *trivetpb.Command_PoolPut, *trivetpb.Command_PoolDelete, *trivetpb.Command_PoolDrain, *trivetpb.Command_PoolLeave:
		r.Result = &trivetpb.Result_Pool{Pool: &trivetpb.PoolResult{}}
	case *trivetpb.Command_PoolRelease:
		r.Result = &trivetpb.Result_Pool{Pool: &trivetpb.PoolResult{Released: uint32(len(c.PoolRelease.Partitions))}}
	}
	return r
}
