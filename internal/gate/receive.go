package gate

import (
	"context"
	"errors"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// Receive takes jobs from a queue. If none is ready, it waits for one, and returns a result without jobs once
// the context waiting is done. It proposes a command only if the local store indicates that a job may be ready,
// so idle workers cost no writes. ctx bounds the proposals, and should outlast waiting.
func (g *Gate) Receive(ctx, waiting context.Context, caller *access.Token, receive *trivetpb.ReceiveOp) (*trivetpb.Result, *trivetpb.Problem) {
	op := &trivetpb.Op{Op: &trivetpb.Op_Receive{Receive: receive}}
	may := func(t *access.Token) *trivetpb.Problem { return t.Op(op) }
	if p := store.Check(op, store.Limits{}); p != nil {
		return nil, p
	}
	if p := g.May(caller, may); p != nil {
		return nil, p
	}
	level, feature := g.levelOf(&trivetpb.Command{Command: &trivetpb.Command_Op{Op: op}})
	if p := g.AwaitLevel(ctx, level, feature); p != nil {
		return nil, p
	}
	data := g.node.Store()
	// Catch up first, because this member may not have applied an acknowledged job yet. Also do so before
	// waiting on a Store that is Loading, which would wake no worker for that job.
	catchUp := !data.CanReceive(receive) || data.Loading() && waiting.Err() == nil
	if catchUp {
		if _, err := g.node.AwaitRead(ctx, raftnode.ReadOptions{}); err != nil {
			return nil, g.Problem(err, false)
		}
	}
	// A caller that does not wait skips the queue of waiting workers, because it must see every ready job.
	for waits := waiting.Err() == nil; ; {
		release := func(uint64) {}
		if waits {
			var err error
			var refused *trivetpb.Problem
			if release, err = data.AwaitReceive(waiting, receive); errors.As(err, &refused) {
				return nil, refused
			} else if err != nil {
				break
			}
		} else if catchUp && !data.CanReceive(receive) { // a store that is behind cannot rule out a job
			break
		}
		if ctx.Err() != nil { // the worker has left, so the job goes to the next one
			release(0)
			return nil, g.Problem(ctx.Err(), false)
		}
		result, p := g.proposeOp(ctx, caller, op)
		release(result.GetRevision())
		if p != nil {
			return nil, p
		}
		taken := result.GetReceive()
		if len(taken.GetJobs()) > 0 || waiting.Err() != nil && taken.GetDead() < store.MaxDeadPerReceive {
			return result, nil
		}
	}
	none := &trivetpb.Result{Revision: data.Revision(), Result: &trivetpb.Result_Receive{Receive: &trivetpb.ReceiveResult{}}}
	if p := g.May(caller, may); p != nil {
		return nil, p
	}
	return none, nil
}

func (g *Gate) proposeOp(ctx context.Context, caller *access.Token, op *trivetpb.Op) (*trivetpb.Result, *trivetpb.Problem) {
	commands := []*trivetpb.Command{{Command: &trivetpb.Command_Op{Op: op}}}
	Sign(caller, commands)
	results, p := g.proposeAll(ctx, commands)
	if p != nil {
		return nil, p
	}
	return results[0], results[0].Problem
}
