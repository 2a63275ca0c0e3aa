package client

import (
	"context"
	"errors"
	"hash/crc32"
	"iter"
	"sync"
	"time"

	"trivet/internal/apijson"
)

// PartitionOf returns the partition of a key: its CRC-32 (IEEE) modulo the number of partitions.
// The HAProxy equivalent for 256 partitions is crc32,mod(256).
func PartitionOf(key string, partitions int) int {
	return int(crc32.ChecksumIEEE([]byte(key)) % uint32(partitions))
}

// Ownership represents exclusive ownership of a partition until its Context is canceled. During
// that time, the instance can safely cache the partition's data.
//
// The exception is forced removal of a live instance by Pool.Remove, a forced Delete, a restore or
// another process joining at its address, which the instance notices a few milliseconds late.
// Writes that use Guard are safe even then.
type Ownership struct {
	m      *PoolMember
	t      *tenure
	ctx    context.Context
	cancel context.CancelCauseFunc
	once   sync.Once
}

// Partition returns the partition's number.
func (o *Ownership) Partition() int { return o.t.partition }

// Token returns the fencing token, which increases with each owner of the partition.
func (o *Ownership) Token() uint64 { return o.t.token }

// Guard returns an option that applies a write only while this ownership lasts, regardless of the
// local clock. An owner should guard all its writes. See [WithOwnership].
func (o *Ownership) Guard() GuardOption {
	return WithOwnership(o.m.p.name, o.t.partition, o.t.token)
}

// Context returns a context for work on the partition. It is canceled before another instance can
// own the partition, based on the local monotonic clock (see [Lock.Context]), and by Done. It
// derives from the context passed to Owner or Assigned.
func (o *Ownership) Context() context.Context { return o.ctx }

// Moving returns a channel that is closed when the pool asks for the partition back, or the ownership ends. Work
// that could last longer than a request, such as a long poll, should then finish, because the handover waits for
// it and so do new requests for the partition. Guarded writes succeed until Context is canceled.
func (o *Ownership) Moving() <-chan struct{} { return o.t.assigned.Done() }

// endWhenMoving cancels the ownership as soon as Moving is closed, unless stop was called.
func (o *Ownership) endWhenMoving() (stop func() bool) {
	return context.AfterFunc(o.t.assigned, func() { o.cancel(context.Cause(o.t.assigned)) })
}

// Done marks the work as finished. A pending handover proceeds once all users of the partition have
// called Done.
func (o *Ownership) Done() {
	o.once.Do(func() {
		o.cancel(context.Canceled)
		o.m.mu.Lock()
		defer o.m.mu.Unlock()
		o.t.users--
		o.m.releaseIfUnused(o.t)
	})
}

// Owner returns the ownership of the key's partition if this instance owns it. The caller must call Done or
// cancel ctx, as net/http does when a handler returns.
//
// Owner returns false if this instance does not own the partition, is releasing it, or may have lost it. Use
// Route to forward the request, or PartitionOwner to find the owner.
func (m *PoolMember) Owner(ctx context.Context, key string) (*Ownership, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.parts) == 0 {
		return nil, false
	}
	t := m.parts[PartitionOf(key, len(m.parts))].own
	if t == nil || t.releasing || !time.Now().Before(m.expiry(t)) {
		return nil, false
	}
	o := m.use(ctx, t, t.owned)
	// Register with o.ctx, not ctx, which would keep the ownership in memory for as long as ctx lives.
	context.AfterFunc(o.ctx, o.Done)
	return o, true
}

// use registers a user of the partition. The ownership's context ends when either ctx or until does. The caller
// must hold mu.
func (m *PoolMember) use(ctx context.Context, t *tenure, until context.Context) *Ownership {
	t.users++
	o := &Ownership{m: m, t: t}
	o.ctx, o.cancel = context.WithCancelCause(ctx)
	stop := context.AfterFunc(until, func() { o.cancel(context.Cause(until)) })
	context.AfterFunc(o.ctx, func() { stop() })
	return o
}

// Assigned yields each partition that this instance owns now or acquires later, for background work. An
// ownership's Context is canceled as soon as the partition must move. The handover waits for Done, which the
// caller must call:
//
//	for own := range m.Assigned(ctx) {
//		go func() {
//			defer own.Done()
//			work(own.Context(), own.Partition())
//		}()
//	}
//
// The iteration ends when ctx is done or the membership ends permanently (see [PoolMember.Context]).
func (m *PoolMember) Assigned(ctx context.Context) iter.Seq[*Ownership] {
	return func(yield func(*Ownership) bool) {
		given := map[int]*tenure{}
		for ctx.Err() == nil && m.life.Err() == nil {
			own, changed := m.nextAssigned(ctx, given)
			if own != nil {
				if !yield(own) {
					return
				}
				continue
			}
			select {
			case <-changed:
			case <-ctx.Done():
			case <-m.life.Done():
			}
		}
	}
}

func (m *PoolMember) nextAssigned(ctx context.Context, given map[int]*tenure) (*Ownership, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range m.parts {
		t := m.parts[i].own
		if t == nil || t.releasing || given[i] == t {
			continue
		}
		given[i] = t
		return m.use(ctx, t, t.assigned), nil
	}
	return nil, m.changed
}

// partition is this instance's record of one partition.
type partition struct {
	token    uint64  // fencing token of this instance's latest ownership
	own      *tenure // nil if not currently owned
	released bool    // the ownership with that token has been released
}

// tenure is one period during which this instance owns a partition.
type tenure struct {
	partition int
	token     uint64
	// confirmed is the latest time at which the pool had certainly not requested a release. No other instance
	// can own the partition until one handover period later.
	confirmed time.Time
	// releasing is set once the pool has requested a release.
	releasing bool
	// requestedBy is a revision by which the pool had requested the release, or 0. unusedAt is when the tenure
	// was queued for release. From then on, releasePartitions owns both fields.
	requestedBy uint64
	unusedAt    time.Time
	users       int // number of Ownerships whose Done has not been called
	// owned is canceled when the tenure ends, because the partition is released or may have been lost. assigned
	// derives from owned, and is also canceled when the pool requests a release.
	assigned, owned       context.Context
	endAssigned, endOwned context.CancelCauseFunc
}

// expiry returns the earliest time at which another instance may own the partition, less a margin: the end of
// the handover period or of this instance's lease, whichever comes first.
func (m *PoolMember) expiry(t *tenure) time.Time {
	asked := t.confirmed.Add(m.handover - margin(m.handover))
	gone := m.confirmed.Add(m.ttl - margin(m.ttl))
	if asked.Before(gone) {
		return asked
	}
	return gone
}

// addTenure records a new ownership, ending any earlier one of the same partition.
func (m *PoolMember) addTenure(i int, token uint64, confirmed time.Time) {
	part := &m.parts[i]
	if part.own != nil {
		m.lose(part.own, errOwnershipLost)
	}
	t := &tenure{partition: i, token: token, confirmed: confirmed}
	t.owned, t.endOwned = context.WithCancelCause(context.Background())
	t.assigned, t.endAssigned = context.WithCancelCause(t.owned)
	*part = partition{token: token, own: t}
}

// lose ends an ownership.
func (m *PoolMember) lose(t *tenure, cause error) {
	if part := &m.parts[t.partition]; part.own == t {
		part.own = nil
	}
	t.endOwned(cause)
}

func (m *PoolMember) loseAll(cause error) {
	for i := range m.parts {
		if t := m.parts[i].own; t != nil {
			m.lose(t, cause)
		}
	}
	m.notifyChanged()
}

var (
	errOwnershipLost  = errors.New("trivet: partition ownership may have been lost")
	errOwnershipAsked = errors.New("trivet: partition is being handed over to another instance")
)

// startRelease records that the pool has requested the release of the partition.
func (m *PoolMember) startRelease(t *tenure) {
	if !t.releasing {
		t.releasing = true
		t.endAssigned(errOwnershipAsked)
		m.releaseIfUnused(t)
	}
}

// releaseIfUnused queues the partition for release if that was requested and it has no users.
func (m *PoolMember) releaseIfUnused(t *tenure) {
	part := &m.parts[t.partition]
	if !t.releasing || t.users > 0 || part.own != t {
		return
	}
	part.released, t.unusedAt = true, time.Now()
	m.lose(t, errOwnershipAsked)
	m.toRelease = append(m.toRelease, t)
	notify(m.releaseReady)
}

// recordResponse updates the ownerships from a response. asked is the request's send time, so the response is at
// least that recent. Responses must be recorded in request order.
func (m *PoolMember) recordResponse(asked time.Time, doc *instanceResponse) {
	m.handover, m.revision = time.Duration(doc.Handover), doc.revision
	if doc.PartitionCount != len(m.parts) { // first response, or the pool was recreated
		m.loseAll(errOwnershipLost)
		m.parts = make([]partition, doc.PartitionCount)
	}
	listed := map[int]bool{}
	for _, p := range doc.Partitions.Slice() {
		if p.Partition < 0 || p.Partition >= len(m.parts) {
			continue
		}
		listed[p.Partition] = true
		part := &m.parts[p.Partition]
		switch {
		case p.Token == part.token && part.released:
			continue // this instance released it after the request was sent
		case part.own == nil || p.Token != part.token:
			m.addTenure(p.Partition, p.Token, m.lastAsked)
		}
		t := part.own
		if p.State != releasing {
			t.confirmed = asked
			continue
		}
		// Infer from Remaining when the release was requested, but only in the response to a write. A read
		// reports the time that remained at the last log entry, which may be long ago.
		if doc.written {
			if requested := asked.Add(time.Duration(apijson.Value(p.Remaining)) - m.handover); requested.After(t.confirmed) {
				t.confirmed = requested
			}
		} else if !t.releasing && t.users > 0 {
			m.renewNow = true
		}
		m.startRelease(t)
	}
	for i := range m.parts {
		if t := m.parts[i].own; t != nil && !listed[i] {
			m.lose(t, errOwnershipLost)
		}
	}
	m.lastAsked = asked
	m.recordDrained(doc.State != string(InstanceReady))
	m.notifyChanged()
	m.resetExpiryTimer()
}

// resetExpiryTimer schedules expire for the earliest expiry of an ownership.
func (m *PoolMember) resetExpiryTimer() {
	next := time.Time{}
	for i := range m.parts {
		if t := m.parts[i].own; t != nil {
			if at := m.expiry(t); next.IsZero() || at.Before(next) {
				next = at
			}
		}
	}
	if !next.IsZero() {
		m.expiryTimer.Reset(time.Until(next))
	}
}

// expire ends ownerships whose partitions another instance may own by now.
func (m *PoolMember) expire() {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	for i := range m.parts {
		if t := m.parts[i].own; t != nil && !now.Before(m.expiry(t)) {
			m.lose(t, errOwnershipLost)
		}
	}
	m.resetExpiryTimer()
}
