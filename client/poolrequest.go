package client

import (
	"cmp"
	"context"
	"time"

	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
)

// Pool requests and their JSON responses.

// request returns a request for the pool's path followed by suffix. Errors describe it as what, followed by
// "pool NAME".
func (p *Pool) request(what, method, suffix string) *request {
	return &request{op: what + " pool " + quoteShort(p.name), method: method, path: poolsPath + "/" + escaped(p.name) + suffix}
}

// write is like request, but adds an idempotency key so that the write is applied at most once.
func (p *Pool) write(what, method, suffix string) *request {
	r := p.request(what, method, suffix)
	r.write = true
	_ = r.identify([]IdempotencyOption{WithIdempotencyKey(randomKey())}) // a random key is valid
	return r
}

// do sends a pool request.
func (p *Pool) do(ctx context.Context, r *request) error {
	if e := checkPoolName(r.op, p.name); e != nil {
		return e
	}
	err := p.c.do(ctx, r)
	if err == nil && r.write {
		p.c.caches.wroteKeys(Prefix("pools/"+p.name+"/"), r.timeline, r.revision)
	}
	return err
}

func checkPoolName(op, name string) *Error {
	if len(name) < 1 || len(name) > maxPoolName {
		return refusal(op, trivetpb.Code_BAD_REQUEST, "pool name has %d characters; it must have 1 to %d", len(name), maxPoolName)
	}
	for i := range len(name) {
		switch ch := name[i]; {
		case 'a' <= ch && ch <= 'z', 'A' <= ch && ch <= 'Z', '0' <= ch && ch <= '9', ch == '.', ch == '_', ch == '-':
		default:
			return refusal(op, trivetpb.Code_BAD_REQUEST, "pool name may contain only letters, digits and ._-")
		}
	}
	return nil
}

func poolInfoOf(j apijson.Pool) PoolInfo {
	return PoolInfo{
		Name:       j.Name,
		Partitions: j.Partitions, TTL: time.Duration(j.TTL), Moves: j.Moves,
		Settle: time.Duration(j.Settle), Handover: time.Duration(j.Handover),
		InstanceCount: j.InstanceCount, Draining: j.Draining, Owned: j.Owned, Releasing: j.Releasing,
		BalanceIn: time.Duration(j.BalanceIn),
	}
}

func poolInstanceOf(j apijson.ListedInstance) PoolInstance {
	return PoolInstance{
		ID: j.ID, Address: j.Address, Zone: j.Zone, Weight: j.Weight, State: InstanceState(j.State), Token: j.Token, Lease: j.Lease,
		Remaining: time.Duration(j.Remaining), Owned: j.Owned, Releasing: j.Releasing,
	}
}

func partitionOwnerOf(j apijson.Ownership) PartitionOwner {
	return PartitionOwner{
		Partition: j.Partition, Instance: cmp.Or(j.Instance, j.Owner), Address: apijson.Value(j.Address), Token: j.Token,
		Releasing: j.State == releasing, Remaining: time.Duration(apijson.Value(j.Remaining)),
	}
}
