package client

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"trivet/internal/apijson"
)

const (
	// maxPoolName is the longest name of a pool, in characters.
	maxPoolName   = 64
	maxPartitions = 4096
	// drainPart is the longest wait of one drain request. Waiting costs the member nothing, but a longer wait
	// would delay detecting its failure.
	drainPart = 20 * time.Second
)

// Pool is a handle for a pool, which tracks the instances of a service and assigns partitions to them. It need
// not be closed and is safe for concurrent use.
//
// Methods that require an existing pool or instance return [ErrPoolNotFound] if it does not exist.
type Pool struct {
	c    *Client
	name string
}

// PoolSettings configures a pool. A zero field keeps its current value, or selects the default for
// a new pool.
type PoolSettings struct {
	// Partitions is the number of partitions, from 1 to 4,096. The default is 256. It cannot be
	// changed later.
	Partitions int
	// TTL is how long an instance is considered alive after its last renewal, from one second to
	// ten years. The default is 10 seconds.
	TTL time.Duration
	// Moves is the maximum number of concurrent partition moves for rebalancing, from 1 to 4,096.
	// The default is 16. Moves from draining instances do not count.
	Moves int
	// Settle is the delay between a join and rebalancing, up to one minute. The default is one
	// second. A negative value disables the delay.
	Settle time.Duration
	// Handover is how long an owner may take to release a partition on request, from one second to
	// 10 minutes. The default is 10 seconds.
	Handover time.Duration
}

// PoolInfo holds a pool's settings and current counts.
type PoolInfo struct {
	Name string
	PoolSettings
	// InstanceCount is the number of instances, of which Draining are leaving.
	InstanceCount, Draining int
	// Owned is the number of partitions with an owner, of which Releasing are being handed over.
	Owned, Releasing int
	// BalanceIn is the time until the next rebalancing, or 0 if none is scheduled.
	BalanceIn time.Duration
}

// PoolStatus describes a pool with its instances, partition owners and followers.
type PoolStatus struct {
	PoolInfo
	// Instances and Followers are sorted by ID. Owners is sorted by partition and omits unowned
	// partitions.
	Instances []PoolInstance
	Owners    []PartitionOwner
	Followers []PoolFollower
	// Down maps a follower's ID to the ready instances to which it sends no requests.
	Down map[string][]DownInstance
}

// InstanceState is the lifecycle state of an instance.
type InstanceState string

const (
	// InstanceReady means that the instance receives requests and partitions.
	InstanceReady InstanceState = "ready"
	// InstanceDraining means that the instance receives no new requests or partitions but still
	// owns partitions.
	InstanceDraining InstanceState = "draining"
	// InstanceDrained means that the instance has released all its partitions.
	InstanceDrained InstanceState = "drained"
	// InstanceLeft, in a DrainStatus, means that the instance has left the pool.
	InstanceLeft InstanceState = "left"
)

// PoolInstance describes an instance in a pool.
type PoolInstance struct {
	ID, Address, Zone string
	Weight            int
	State             InstanceState
	// Token increases with each instance that joins. Lease is the instance's lease, which expires
	// after Remaining unless it is renewed.
	Token, Lease uint64
	Remaining    time.Duration
	// Owned is the number of partitions that the instance owns, of which Releasing are being handed
	// over.
	Owned, Releasing int
}

// PartitionOwner is the owner of a partition.
type PartitionOwner struct {
	Partition int
	// Instance and Address are the owner's ID and address. Describe leaves Address empty; see
	// PoolStatus.Instances.
	Instance, Address string
	// Token is the fencing token, which increases with each ownership. See WithOwnership.
	Token uint64
	// Releasing reports whether the owner has been asked to release the partition, which it must do
	// within Remaining.
	Releasing bool
	Remaining time.Duration
}

// PoolFollower describes a process, such as a load balancer, that tracks a pool. It has applied all
// changes up to Revision.
type PoolFollower struct {
	ID       string
	Revision uint64
}

// DrainStatus describes the progress of a drain.
type DrainStatus struct {
	ID    string
	State InstanceState
	// Partitions is the number of partitions that the instance still owns.
	Partitions int
	// WaitingFor lists the followers that may still send requests to the instance.
	WaitingFor []string
}

// Done reports whether the instance owns no partitions and no follower sends it requests, so that
// it can close its listener.
func (s DrainStatus) Done() bool {
	return (s.State == InstanceDrained || s.State == InstanceLeft) && len(s.WaitingFor) == 0
}

// Pool returns a handle for the named pool. It does not check that the pool exists.
func (c *Client) Pool(name string) *Pool { return &Pool{c: c, name: name} }

// Name returns the pool's name.
func (p *Pool) Name() string { return p.name }

// key returns the key under which the pool publishes a part of its state.
func (p *Pool) key(name string) string { return "pools/" + p.name + "/" + name }

// Pools returns all pools, sorted by name.
func (c *Client) Pools(ctx context.Context) ([]PoolInfo, error) {
	r := &request{op: "pools", method: http.MethodGet, path: poolsPath}
	doc := expectJSON(r, "pools", func(j *apijson.Pools) bool { return j.Pools != nil })
	if err := c.do(ctx, r); err != nil {
		return nil, err
	}
	return append([]PoolInfo{}, apijson.Map(doc.Pools.Slice(), poolInfoOf)...), nil
}

// Create creates the pool or updates its settings. It is idempotent, so every instance may call it
// at startup. It returns [ErrPoolConflict] if the pool exists with a different number of
// partitions.
func (p *Pool) Create(ctx context.Context, s PoolSettings) (PoolInfo, error) {
	r := p.request("create", http.MethodPut, "")
	r.write, r.idempotent = true, true
	ttl := roundTTL(s.TTL)
	if e := firstOf(checkUnit(r.op, "ttl", ttl), checkUnit(r.op, "settle", s.Settle), checkUnit(r.op, "handover", s.Handover)); e != nil {
		return PoolInfo{}, e
	}
	settings := apijson.PoolSettings{
		Partitions: apijson.UnlessZero(s.Partitions), Moves: apijson.UnlessZero(s.Moves),
		TTL: apijson.UnlessZero(apijson.Duration(ttl)), Handover: apijson.UnlessZero(apijson.Duration(s.Handover)),
	}
	if s.Settle != 0 {
		settings.Settle = new(apijson.Duration(max(s.Settle, 0)))
	}
	r.setJSON(settings)
	doc := expectJSON(r, "name or partitions", func(j *apijson.Pool) bool { return j.Name != "" && j.Partitions != 0 })
	err := p.do(ctx, r)
	return poolInfoOf(*doc), err
}

// Describe returns the pool with its instances, owners and followers.
func (p *Pool) Describe(ctx context.Context) (PoolStatus, error) {
	return p.describe(ctx, p.request("describe", http.MethodGet, ""))
}

// describeAt is like Describe, but the result contains only the instances that have the given ID or address.
func (p *Pool) describeAt(ctx context.Context, id, address string) (PoolStatus, error) {
	r := p.request("describe", http.MethodGet, "")
	r.query.add("instance", id)
	r.query.add("address", address)
	return p.describe(ctx, r)
}

func (p *Pool) describe(ctx context.Context, r *request) (PoolStatus, error) {
	doc := expectJSON(r, "name, partitions or instances", func(j *apijson.PoolStatus) bool { return j.Name != "" && j.Partitions != 0 && j.Instances != nil })
	if err := p.do(ctx, r); err != nil {
		return PoolStatus{}, err
	}
	status := PoolStatus{
		PoolInfo: poolInfoOf(doc.Pool), Instances: apijson.Map(doc.Instances.Slice(), poolInstanceOf),
		Owners: apijson.Map(doc.Owners.Slice(), partitionOwnerOf), Followers: []PoolFollower{},
	}
	for _, f := range doc.Followers.Slice() {
		status.Followers = append(status.Followers, PoolFollower{f.ID, f.Revision})
		for _, down := range f.Down {
			if status.Down == nil {
				status.Down = map[string][]DownInstance{}
			}
			status.Down[f.ID] = append(status.Down[f.ID], DownInstance(down))
		}
	}
	return status, nil
}

// Delete deletes the pool. If the pool has instances, Delete returns [ErrPoolConflict] unless force
// is true, in which case they are removed.
func (p *Pool) Delete(ctx context.Context, force bool) error {
	r := p.write("delete", http.MethodDelete, "")
	if force {
		r.query.add("force", "true")
	}
	expectJSON(r, "deleted", func(j *apijson.Done) bool { return j.Deleted })
	return p.do(ctx, r)
}

// Drain asks an instance to release its partitions and stops assigning it partitions and requests. It returns
// the progress once the drain is complete, the instance is undrained or wait has elapsed; see
// [DrainStatus.Done]. An unfinished drain continues after the call returns. The instance stays drained until
// Undrain is called or its process is restarted; see also [Pool.Hold].
func (p *Pool) Drain(ctx context.Context, id string, wait time.Duration) (DrainStatus, error) {
	return p.drain(ctx, id, 0, wait)
}

// Hold drains an instance without waiting, and keeps its ID drained across restarts until Undrain. A pool can
// have at most 1,000 holds.
func (p *Pool) Hold(ctx context.Context, id string) error {
	r := p.write("hold "+quoteShort(id)+" of", http.MethodPost, "/instances/"+escaped(id)+"/drain")
	r.query.add("hold", "true")
	expectJSON(r, "state", func(j *apijson.Drain) bool { return j.State != "" })
	return p.do(ctx, r)
}

// Undrain makes a drained instance ready again, and removes the hold on its ID. An instance that is
// shutting down drains itself again.
func (p *Pool) Undrain(ctx context.Context, id string) error {
	r := p.write("undrain "+quoteShort(id)+" of", http.MethodDelete, "/instances/"+escaped(id)+"/drain")
	expectJSON(r, "undrained", func(j *apijson.Done) bool { return j.Undrained })
	return p.do(ctx, r)
}

// drain is Drain for the instance with this ID and instance token. Token 0 matches any instance with the ID.
func (p *Pool) drain(ctx context.Context, id string, token uint64, wait time.Duration) (DrainStatus, error) {
	until := time.Now().Add(wait)
	for first := true; ; first = false {
		part := max(min(time.Until(until), drainPart), 0).Truncate(time.Millisecond)
		status, err := p.drainPart(ctx, id, token, part)
		switch {
		case err != nil && !first && errors.Is(err, ErrPoolNotFound) && !errors.Is(err, ErrUnknown):
			return DrainStatus{ID: id, State: InstanceLeft}, nil // the instance has left since the last request
		case err != nil, status.Done(), status.State == InstanceReady, time.Until(until) < time.Millisecond:
			return status, err
		}
	}
}

func (p *Pool) drainPart(ctx context.Context, id string, token uint64, wait time.Duration) (DrainStatus, error) {
	r := p.write("drain "+quoteShort(id)+" of", http.MethodPost, "/instances/"+escaped(id)+"/drain")
	if token != 0 {
		r.query.add("token", strconv.FormatUint(token, 10))
	}
	if wait > 0 {
		r.query.add("wait", wait.String())
		_, deadline := ctx.Deadline()
		r.noTimeout, r.addedDeadline = true, !deadline
		r.nodeTimeout, r.checkInterval = wait+writeTimeout, maxCheckPause
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, wait+p.c.cfg.Timeout)
		defer cancel()
	}
	doc := expectJSON(r, "state", func(j *apijson.Drain) bool { return j.State != "" })
	err := p.do(ctx, r)
	return DrainStatus{ID: id, State: InstanceState(doc.State), Partitions: doc.Partitions, WaitingFor: doc.WaitingFor}, err
}

// Remove immediately removes an instance and reassigns its partitions. Work in progress may be
// lost, so use it only for dead or drained instances.
func (p *Pool) Remove(ctx context.Context, id string) error {
	r := p.write("remove "+quoteShort(id)+" from", http.MethodDelete, "/instances/"+escaped(id))
	expectJSON(r, "left", func(j *apijson.Done) bool { return j.Left })
	return p.do(ctx, r)
}

// Owner returns the owner of the key's partition, or [ErrPoolNotFound] if the partition is
// currently unowned.
func (p *Pool) Owner(ctx context.Context, key string) (PartitionOwner, error) {
	r := p.request("owner of "+quoteShort(key)+" in", http.MethodGet, "/owner")
	r.query.addBytes("key", key)
	return p.owner(ctx, r)
}

// PartitionOwner is like Owner but takes a partition number.
func (p *Pool) PartitionOwner(ctx context.Context, partition int) (PartitionOwner, error) {
	r := p.request("owner of partition "+strconv.Itoa(partition)+" in", http.MethodGet, "/owner")
	r.query.add("partition", strconv.Itoa(partition))
	return p.owner(ctx, r)
}

func (p *Pool) owner(ctx context.Context, r *request) (PartitionOwner, error) {
	doc := expectJSON(r, "instance or token", func(j *apijson.Ownership) bool { return j.Instance != "" && j.Token != 0 })
	err := p.do(ctx, r)
	return partitionOwnerOf(*doc), err
}
