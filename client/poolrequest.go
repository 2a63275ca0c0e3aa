package client

import (
	"context"
	"encoding/json"
	"time"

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

// do sends a pool request, decodes the JSON response into doc and validates it with check.
func (p *Pool) do(ctx context.Context, r *request, doc any, check func() error) error {
	if e := checkPoolName(r.op, p.name); e != nil {
		return e
	}
	r.decode = func(a *response) error {
		if err := decodeJSON(a, doc); err != nil {
			return err
		}
		return check()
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

// setJSON sets the request body to v, which must be encodable as JSON.
func (r *request) setJSON(v any) {
	r.contentType = jsonType
	r.body, _ = json.Marshal(v)
}

type poolJSON struct {
	Name          string       `json:"name"`
	Partitions    int          `json:"partitions"`
	TTL           durationJSON `json:"ttl"`
	Moves         int          `json:"moves"`
	Settle        durationJSON `json:"settle"`
	Handover      durationJSON `json:"handover"`
	InstanceCount int          `json:"instance_count"`
	Draining      int          `json:"draining"`
	Owned         int          `json:"owned"`
	Releasing     int          `json:"releasing"`
	BalanceIn     durationJSON `json:"balance_in"`
}

func (j *poolJSON) check() error {
	if j.Name == "" || j.Partitions == 0 {
		return missing("name or partitions")
	}
	return nil
}

func (j *poolJSON) info() PoolInfo {
	return PoolInfo{
		Name: j.Name,
		PoolSettings: PoolSettings{
			Partitions: j.Partitions, TTL: time.Duration(j.TTL), Moves: j.Moves,
			Settle: time.Duration(j.Settle), Handover: time.Duration(j.Handover),
		},
		InstanceCount: j.InstanceCount, Draining: j.Draining, Owned: j.Owned, Releasing: j.Releasing,
		BalanceIn: time.Duration(j.BalanceIn),
	}
}

type instanceJSON struct {
	ID        string        `json:"id"`
	Address   string        `json:"address"`
	Weight    int           `json:"weight"`
	Zone      string        `json:"zone"`
	State     InstanceState `json:"state"`
	Token     uint64        `json:"token"`
	Lease     uint64        `json:"lease"`
	Remaining durationJSON  `json:"remaining"`
	Owned     int           `json:"owned"`
	Releasing int           `json:"releasing"`
}

func (j *instanceJSON) instance() PoolInstance {
	return PoolInstance{
		ID: j.ID, Address: j.Address, Zone: j.Zone, Weight: j.Weight, State: j.State, Token: j.Token, Lease: j.Lease,
		Remaining: time.Duration(j.Remaining), Owned: j.Owned, Releasing: j.Releasing,
	}
}

type ownerJSON struct {
	Partition int          `json:"partition"`
	Owner     string       `json:"owner"`
	Address   string       `json:"address"`
	Token     uint64       `json:"token"`
	State     string       `json:"state"`
	Remaining durationJSON `json:"remaining"`
}

func (j *ownerJSON) owner() PartitionOwner {
	return PartitionOwner{
		Partition: j.Partition, Instance: j.Owner, Address: j.Address, Token: j.Token,
		Releasing: j.State == "releasing", Remaining: time.Duration(j.Remaining),
	}
}
