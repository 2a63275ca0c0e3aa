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
// the context waiting is done. Unless that was canceled, it misses no job that was ready throughout the call.
// It proposes a command only if the local store indicates that a job may be ready, so idle workers cost no writes.
// ctx bounds the proposals, and should outlast waiting.
func (g *Gate) Receive(ctx, waiting context.Context, caller *access.Token, receive *trivetpb.ReceiveOp) (*trivetpb.Result, *trivetpb.Problem) {
	op := &trivetpb.Op{Op: &trivetpb.Op_Receive{Receive: receive}}
	r := receiver{gate: g, data: g.node.Store(), caller: caller, op: op}
	if p := store.Check(op, store.Limits{}); p != nil {
		return nil, p
	}
	if p := r.permitted(); p != nil {
		return nil, p
	}
	level, feature := g.levelOf(&trivetpb.Command{Command: &trivetpb.Command_Op{Op: op}})
	if p := g.AwaitLevel(ctx, level, feature); p != nil {
		return nil, p
	}
	if waiting.Err() == nil {
		if result, p := r.wait(ctx, waiting); result != nil || p != nil {
			return result, p
		}
		if errors.Is(waiting.Err(), context.Canceled) { // the worker has left, or the member is stopping or isolated
			return r.none()
		}
	}
	return r.now(ctx)
}

// receiver is one call of Receive.
type receiver struct {
	gate   *Gate
	data   *store.Store
	caller *access.Token
	op     *trivetpb.Op
	// caughtUp is set once the store has applied everything that was committed before the call. Until then, it
	// cannot rule out a ready job.
	caughtUp bool
}

// wait takes its turn among the waiting workers until it gets a job. It returns nil, nil if the wait ends first.
// A job may still be ready then: the store may be behind, or may count a claim on a job that is already taken.
func (r *receiver) wait(ctx, waiting context.Context) (*trivetpb.Result, *trivetpb.Problem) {
	// A Store that is Loading would wake no worker for a job that it has not applied yet.
	if !r.data.CanReceive(r.op.GetReceive()) || r.data.Loading() {
		if p := r.catchUp(ctx); p != nil {
			return nil, p
		}
	}
	for waiting.Err() == nil {
		release, err := r.data.AwaitReceive(waiting, r.op.GetReceive())
		if err != nil {
			refused, _ := errors.AsType[*trivetpb.Problem](err)
			return nil, refused
		}
		result, p := r.propose(ctx)
		release(result.GetRevision())
		if p != nil || len(result.GetReceive().GetJobs()) > 0 {
			return result, p
		}
	}
	return nil, nil
}

// now takes the jobs that are ready. It skips the line of waiting workers, because it must see every ready job.
func (r *receiver) now(ctx context.Context) (*trivetpb.Result, *trivetpb.Problem) {
	for {
		if r.data.CanReceive(r.op.GetReceive()) {
			result, p := r.propose(ctx)
			if taken := result.GetReceive(); p != nil || len(taken.GetJobs()) > 0 || taken.GetDead() < store.MaxDeadPerReceive {
				return result, p
			}
		} else if r.caughtUp {
			return r.none()
		} else if p := r.catchUp(ctx); p != nil {
			return nil, p
		}
	}
}

func (r *receiver) permitted() *trivetpb.Problem {
	return r.gate.May(r.caller, func(t *access.Token) *trivetpb.Problem { return t.Op(r.op) })
}

func (r *receiver) catchUp(ctx context.Context) *trivetpb.Problem {
	if _, err := r.gate.node.AwaitRead(ctx, raftnode.ReadOptions{}); err != nil {
		return r.gate.Problem(err, false)
	}
	r.caughtUp = true
	return nil
}

// none returns a result without jobs, unless the caller has lost its permission meanwhile.
func (r *receiver) none() (*trivetpb.Result, *trivetpb.Problem) {
	none := &trivetpb.Result{Revision: r.data.Revision(), Result: &trivetpb.Result_Receive{Receive: &trivetpb.ReceiveResult{}}}
	if p := r.permitted(); p != nil {
		return nil, p
	}
	return none, nil
}

func (r *receiver) propose(ctx context.Context) (*trivetpb.Result, *trivetpb.Problem) {
	if ctx.Err() != nil { // the worker has left, so the job goes to the next one
		return nil, r.gate.Problem(ctx.Err(), false)
	}
	return r.gate.proposeOp(ctx, r.caller, r.op)
}

func (g *Gate) proposeOp(ctx context.Context, caller *access.Token, op *trivetpb.Op) (*trivetpb.Result, *trivetpb.Problem) {
	commands := []*trivetpb.Command{{Command: &trivetpb.Command_Op{Op: op}}}
	Sign(caller, commands)
	results, p := g.commitAndCheckResults(ctx, commands)
	if p != nil {
		return nil, p
	}
	return results[0], results[0].Problem
}
