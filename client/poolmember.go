package client

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
)

// Instance describes a process that joins a pool.
type Instance struct {
	// Address is the HOST:PORT at which other instances and load balancers reach the process.
	// Joining replaces any instance with the same address.
	Address string
	// ID identifies the instance and must be unique among live instances. It may contain letters,
	// digits and the characters ._-:[] and defaults to Address.
	ID string
	// Weight is the instance's relative share of requests and partitions, from 1 to 256. The
	// default is 1.
	Weight int
	// Zone is a label such as a rack name. A PoolTransport prefers instances in its own zone.
	Zone string
	// Replace allows replacing an instance with the same ID at a different address. That instance
	// must be known to be dead.
	Replace bool
	// Linger is how long Drain waits if the pool has no followers other than PoolTransports. The wait gives
	// load balancers time to poll Healthz. The default is 5 seconds. A negative value disables the wait.
	Linger time.Duration
	// Drained makes the instance join in the drained state, so that it receives no requests or partitions until
	// Pool.Undrain.
	Drained bool
	// AwaitFollowers delays the release of a partition until followers have no requests in flight for
	// it. Set it if the service passes on Trivet-Owner headers instead of calling Owner or Route.
	AwaitFollowers bool
}

const (
	defaultLinger = 5 * time.Second
	// drainSlack is added to the pool's handover time to get the timeout of a Drain whose context has no
	// deadline.
	drainSlack = 20 * time.Second
	// minDrain is the lower bound of that timeout.
	minDrain = 30 * time.Second
	// unusedToken is the largest instance token that the API accepts. No instance has it.
	unusedToken = maxNumber
)

// PoolMember represents this process's membership in a pool, from [Pool.Join] until Leave. It is
// safe for concurrent use.
//
// The membership is renewed in the background. If it expires, for example because the process was
// suspended for the pool's TTL, its partitions are reassigned and it rejoins automatically.
type PoolMember struct {
	p  *Pool
	in Instance

	// life is canceled when the membership ends permanently, with the reason as its cause.
	life    context.Context
	end     context.CancelCauseFunc
	running sync.WaitGroup
	// draining is a semaphore of capacity 1. It serializes Drain and guards isDrained.
	draining   chan struct{}
	isDrained  bool
	routing    sync.Once
	lastRouted atomic.Pointer[time.Time] // when Route last received a forwarded request
	// instanceChanged is signaled when the pool changes this instance's state.
	instanceChanged chan struct{}

	// joining is a semaphore of capacity 1 that guards the other fields of this group. joinKey is the idempotency
	// key of a join whose outcome is unknown. joinSent is when it was first sent, and joinDrained is the state that
	// it requested, which a retry must repeat.
	joining     chan struct{}
	joinKey     string
	joinSent    time.Time
	joinDrained bool

	mu           sync.Mutex
	token, lease uint64
	// drained is the state that the pool last reported. stopping is set by Drain, and never cleared.
	drained, stopping bool
	// leaving is the channel that Leaving returns. An undrain replaces it.
	leaving chan struct{}
	// renewNow asks the keepAlive goroutine to renew immediately, and drainAgain to restart the drain.
	renewNow, drainAgain bool
	ttl                  time.Duration
	handover             time.Duration
	// confirmed is the send time of the last successful join or renewal. lastAsked is the send time of the last
	// successful request that returned this instance's partitions. expiryTimer ends ownerships that may have
	// expired in the cluster.
	confirmed, lastAsked time.Time
	expiryTimer          *time.Timer
	// revision is the revision of the last response that returned this instance's partitions. It is reset to 0
	// when the watch resynchronizes.
	revision uint64
	parts    []partition
	routes   poolRoutes
	// changed is closed, and replaced, when parts or routes have changed.
	changed chan struct{}
	// toRelease queues ownerships for the releasePartitions goroutine. releaseReady wakes that goroutine.
	toRelease    []*tenure
	releaseReady chan struct{}
}

// Join adds this process to an existing pool. The process must be ready to serve, because requests
// can arrive within milliseconds. The context applies only to the call itself.
//
// Join returns [ErrPoolNotFound] if the pool does not exist, and [ErrPoolConflict] if a live
// instance at another address has the same ID.
func (p *Pool) Join(ctx context.Context, in Instance) (*PoolMember, error) {
	if e := in.fill("join pool " + quoteShort(p.name)); e != nil {
		return nil, e
	}
	m := &PoolMember{p: p, in: in, drained: in.Drained, leaving: make(chan struct{}), releaseReady: make(chan struct{}, 1), instanceChanged: make(chan struct{}, 1), draining: make(chan struct{}, 1), joining: make(chan struct{}, 1), changed: make(chan struct{})}
	m.expiryTimer = time.AfterFunc(time.Hour, m.expire)
	if err := m.join(ctx); err != nil {
		m.expiryTimer.Stop()
		return nil, err
	}
	m.life, m.end = context.WithCancelCause(p.c.ctx)
	for _, f := range []func(){m.keepAlive, m.watchInstance, m.releasePartitions} {
		m.running.Add(1)
		err := p.c.background(func() {
			defer m.running.Done()
			f()
		})
		if err != nil {
			m.running.Done()
			m.stop(err)
			return nil, p.request("join", "", "").contextError(err, &attemptLog{})
		}
	}
	return m, nil
}

func (in *Instance) fill(op string) *Error {
	host, port, err := net.SplitHostPort(in.Address)
	n, bad := strconv.ParseUint(port, 10, 16)
	if err != nil || bad != nil || n == 0 {
		return refusal(op, trivetpb.Code_BAD_REQUEST, "address %s is not HOST:PORT, such as 10.0.0.1:8080", quoteShort(in.Address))
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		return refusal(op, trivetpb.Code_BAD_REQUEST, "address %s is a wildcard; use an address at which other hosts can reach this process", quoteShort(in.Address))
	}
	if in.ID == "" {
		in.ID = in.Address
	}
	if in.Weight == 0 {
		in.Weight = 1
	}
	if in.Linger == 0 {
		in.Linger = defaultLinger
	}
	return nil
}

// ID returns the instance's ID.
func (m *PoolMember) ID() string { return m.in.ID }

// Address returns the instance's advertised address.
func (m *PoolMember) Address() string { return m.in.Address }

// Token returns the instance's token, which increases with each instance that joins. It is 0 from when the
// instance learns that it has expired until it rejoins with a new token.
func (m *PoolMember) Token() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.token
}

// Lease returns the ID of the instance's lease, which changes if the instance rejoins. Keys
// attached to it are deleted when the instance leaves or expires.
func (m *PoolMember) Lease() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lease
}

// Context returns a context that is canceled when the membership ends permanently: after Leave,
// when the client is closed, or when another process replaces the instance. In the last case,
// context.Cause matches [ErrPoolConflict].
func (m *PoolMember) Context() context.Context { return m.life }

// instanceResponse is a member's response about this instance.
type instanceResponse struct {
	apijson.InstanceStatus
	revision uint64
	// written is set if this is the response to a write (a join or renewal) rather than a read.
	written bool
}

// askInstance sends a request that reads or writes this instance.
func (m *PoolMember) askInstance(ctx context.Context, r *request) (instanceResponse, error) {
	doc := expectJSON(r, "token, lease, ttl, handover or partition_count", func(j *apijson.InstanceStatus) bool {
		return j.Token != 0 && j.Lease != 0 && j.TTL > 0 && j.Handover > 0 && j.PartitionCount > 0
	})
	err := m.p.do(ctx, r)
	return instanceResponse{*doc, r.revision, r.write}, err
}

// putInstance joins the pool if token is 0, and otherwise renews the instance. For unusedToken, see settleJoin.
func (m *PoolMember) putInstance(ctx context.Context, token uint64, nodeTimeout time.Duration) (instanceResponse, error) {
	path := "/instances/" + escaped(m.in.ID)
	r := m.p.request("join", http.MethodPut, path)
	r.write = true
	if token == 0 || token == unusedToken {
		_ = r.identify([]IdempotencyOption{WithIdempotencyKey(m.joinKey)}) // a random key is valid
	} else {
		r.idempotent = true
		r.nodeTimeout = nodeTimeout
	}
	r.setJSON(apijson.Registration{
		Address: &m.in.Address, Weight: &m.in.Weight, Zone: &m.in.Zone, Token: apijson.UnlessZero(token),
		Replace: token == 0 && m.in.Replace, Drained: token == 0 && m.joinDrained,
	})
	return m.askInstance(ctx, r)
}

// join joins the pool. If the previous join's outcome is unknown, it retries with the same idempotency key. The
// first request may have been applied, so the TTL counts from its send time.
func (m *PoolMember) join(ctx context.Context) error {
	inDoubt := m.joinKey != ""
	if !inDoubt {
		m.joinKey, m.joinSent, m.joinDrained = randomKey(), time.Now(), m.Drained()
	}
	doc, err := m.putInstance(ctx, 0, 0)
	// A retry that the cluster has not served says nothing about the earlier request. ErrPoolNotFound settles it,
	// whatever its outcome: an entry that it made has ended.
	if e, ok := errors.AsType[*Error](err); ok && !e.Is(ErrPoolNotFound) && (e.Outcome == Unknown || inDoubt && (e.Retryable || e.Is(ErrDenied))) {
		return err
	}
	m.joinKey = ""
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.token, m.lease = doc.Token, doc.Lease
	m.drained = m.drained || doc.State != string(InstanceReady) // set here so that joining as drained does not close the leaving channel
	m.lastAsked = m.joinSent                                    // the pool cannot have requested a release before the instance joined
	m.renewed(m.joinSent, &doc)
	return nil
}

// settleJoin resolves a join of unknown outcome, if there is one. If the entry that it made still exists, the
// instance adopts it. settleJoin never creates an entry, because that could displace a successor.
func (m *PoolMember) settleJoin(ctx context.Context) error {
	if m.Token() != 0 {
		return nil
	}
	select {
	case m.joining <- struct{}{}:
		defer func() { <-m.joining }()
	case <-ctx.Done():
		return m.p.request("join", "", "").contextError(context.Cause(ctx), &attemptLog{})
	}
	if m.joinKey == "" {
		return nil
	}
	// Send a renewal that must fail, with the join's key. If the join was applied, the key is in use, and a retry
	// only replays its response. Otherwise the renewal uses up the key, so the join can no longer be applied.
	_, err := m.putInstance(ctx, unusedToken, 0)
	if errors.Is(err, ErrIdempotencyKeyReused) {
		err = m.join(ctx)
		if m.life.Err() != nil {
			m.stop(context.Cause(m.life)) // the membership ended first, so nothing else will end these ownerships
		}
	}
	if m.joinKey == "" || errors.Is(err, ErrPoolNotFound) {
		m.joinKey, err = "", nil
	}
	return err
}

// interval returns the time between renewals: a third of the shortest time in which the instance
// can lose a partition.
func (m *PoolMember) interval() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return min(m.ttl, m.handover) / 3
}

// renewed records a successful join or renewal and its response. The caller must hold mu.
func (m *PoolMember) renewed(sent time.Time, doc *instanceResponse) {
	m.confirmed, m.ttl = sent, time.Duration(doc.TTL)
	m.recordResponse(sent, doc)
}

// watchInstance signals instanceChanged when the pool changes this instance's state or partitions. It watches
// the instance's key, whose value includes the number of owned partitions and their highest token.
func (m *PoolMember) watchInstance() {
	missing := true
	for f := range m.p.c.followKeys(m.life, Key(m.p.key("instances/"+m.in.ID))) {
		changed := false
		m.mu.Lock()
		switch f.Kind {
		case FrameReset: // the watch is resynchronizing
			m.revision, missing = 0, true
		case FrameItems:
			changed, missing = f.Items[0].ModRevision > m.revision, false
		case FrameSynced:
			changed = missing
		case FrameChange:
			changed = f.Revision > m.revision
		}
		m.mu.Unlock()
		if changed {
			notify(m.instanceChanged)
		}
	}
}

// refresh reads the instance's partitions from the pool. It returns true if a renewal is needed now: the pool
// no longer knows the instance, or a partition in use has a new deadline. Other errors are ignored, because the
// next renewal returns the same information.
func (m *PoolMember) refresh(ctx context.Context) (renew bool) {
	asked := time.Now()
	r := m.p.request("look at "+quoteShort(m.in.ID)+" in", http.MethodGet, "/instances/"+escaped(m.in.ID))
	doc, err := m.askInstance(ctx, r)
	if err != nil {
		return errors.Is(err, ErrPoolNotFound)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if doc.Token != m.token {
		return true
	}
	m.renewNow = false
	m.recordResponse(asked, &doc)
	return m.renewNow
}

// keepAlive renews the instance, and rejoins if it has expired.
func (m *PoolMember) keepAlive() {
	renewalLoop{
		ttl: func() time.Duration { return 3 * m.interval() },
		renew: func() {
			m.renew()
			m.resumeDrain()
		},
		changed: m.instanceChanged,
		refresh: func(ctx context.Context) bool {
			renew := m.refresh(ctx)
			if !renew {
				m.resumeDrain()
			}
			return renew
		},
	}.run(m.life)
	m.stop(context.Cause(m.life))
}

func (m *PoolMember) renew() {
	token := m.Token()
	ctx, cancel := context.WithTimeout(m.life, m.interval()*3)
	defer cancel()
	if token == 0 {
		m.rejoin(ctx)
		return
	}
	doc, sent, err := raceRenewal(ctx, 3*m.interval(), func(ctx context.Context, nodeTimeout time.Duration) (instanceResponse, error) {
		return m.putInstance(ctx, token, nodeTimeout)
	})
	switch {
	case err == nil:
		m.mu.Lock()
		m.renewed(sent, &doc)
		m.mu.Unlock()
	case errors.Is(err, ErrDenied):
		m.p.c.cfg.Logger.Warn("trivet: the renewal was rejected; without a valid token, the instance drops out of its pool", "error", err)
	case errors.Is(err, ErrPoolNotFound):
		m.mu.Lock()
		m.token, m.lease = 0, 0
		m.loseAll(err)
		m.mu.Unlock()
		m.renew()
	}
}

// rejoin joins the pool again, unless the instance is shutting down. If another process has taken the
// instance's ID or address, rejoin ends the membership instead, since the two would replace each other forever.
// After a failure, such as a missing pool, a later call retries.
func (m *PoolMember) rejoin(ctx context.Context) {
	if m.isStopping() || m.settleJoin(ctx) != nil || m.Token() != 0 {
		return
	}
	status, err := m.p.describeAt(ctx, m.in.ID, m.in.Address)
	if err != nil {
		return
	}
	for _, other := range status.Instances {
		if other.ID == m.in.ID || other.Address == m.in.Address {
			e := refusal("stay in pool "+quoteShort(m.p.name), trivetpb.Code_POOL_CONFLICT, "replaced by instance %s at %s; each process needs a unique address and ID", quoteShort(other.ID), other.Address)
			m.end(e)
			return
		}
	}
	m.joining <- struct{}{}
	defer func() { <-m.joining }()
	if !m.isStopping() { // a later Drain waits for the semaphore, and so sees this join
		_ = m.join(ctx) // if this fails, the next call tries again
	}
}

func (m *PoolMember) isStopping() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.stopping
}

// stop ends the membership and all its ownerships.
func (m *PoolMember) stop(cause error) {
	m.expiryTimer.Stop()
	if m.end != nil {
		m.end(cause)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.loseAll(cause)
}
