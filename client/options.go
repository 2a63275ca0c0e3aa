package client

import (
	"net/http"
	"strconv"
	"time"

	"trivet/internal/trivetpb"
	"trivet/internal/units"
)

// Each call has its own option type, so passing an unsupported option is a compile-time error. If two options
// set the same parameter, the last one wins unless documented otherwise.
type (
	// GetOption is an option for Get: a Freshness or AtRevision.
	GetOption interface{ toGet(*params) }
	// ListOption is an option for List: a Freshness, AtRevision, Limit, KeysOnly, Reverse, After,
	// RevisionTo or Where.
	ListOption interface{ toList(*params) }
	// CountOption is an option for Count: a Freshness, AtRevision or Where.
	CountOption interface{ toCount(*params) }
	// TxnOption is an option for Txn.Commit: WithGuard, WithOwnership or WithIdempotencyKey or, for
	// a Txn that only reads, a Freshness.
	TxnOption interface{ toTxn(*params) }
	// PutOption is an option for Put: IfRevision, IfAbsent, IfExists, WithLease, WithTTL, WithExpiresAt,
	// WithTTLUntil, TTLPauses, KeepLease, Evictable, WithPrev, WithGuard, WithOwnership or WithIdempotencyKey.
	PutOption interface{ toPut(*params) }
	// DeleteOption is an option for Delete: IfRevision, IfExists, WithPrev, WithGuard,
	// WithOwnership or WithIdempotencyKey.
	DeleteOption interface{ toDelete(*params) }
	// WriteOption is an option for DeleteRange, Add, Touch, TouchFor, Update and changes to jobs: WithGuard,
	// WithOwnership or, except for Update, WithIdempotencyKey.
	WriteOption interface{ toWrite(*params) }
	// WatchOption is an option for Watch: FromRevision, Initial, WithProgress, WithResync or
	// WithPrev.
	WatchOption interface{ toWatch(*params) }
	// LockOption is an option for Lock, TryLock and Election.Campaign: WithTTL, WithWait, WithOwner or
	// LeaveWithConnection.
	LockOption interface{ toLock(*params) }
	// OpPutOption is an option for OpPut and OpInsert: WithLease, WithTTL, WithExpiresAt, WithTTLUntil, TTLPauses,
	// KeepLease, Evictable or WithPrev.
	OpPutOption interface{ toOpPut(*params) }
	// OpWriteOption is an option for OpDelete and OpDeleteRange: WithPrev.
	OpWriteOption interface{ toOpWrite(*params) }
	// OpRangeOption is an option for OpRange: Limit, KeysOnly, Reverse, AtRevision, NoLimit, one of
	// the SortBy functions, or a bound such as MinModRevision.
	OpRangeOption interface{ toOpRange(*params) }
)

// Concrete option types. Each is accepted by a different set of calls.
type (
	// Freshness selects the consistency level of a read.
	Freshness struct{ set func(*params) }
	// ReadOption is accepted by Get, List, Count and OpRange.
	ReadOption struct{ set func(*params) }
	// RangeOption is accepted by List and OpRange.
	RangeOption struct{ set func(*params) }
	// OrderOption is accepted by List and OpRange.
	OrderOption struct{ set func(*params) }
	// ResultOption is accepted by List.
	ResultOption struct{ set func(*params) }
	// SelectOption is accepted by OpRange.
	SelectOption struct{ set func(*params) }
	// ConditionOption is accepted by Put, Patch and Delete.
	ConditionOption struct{ set func(*params) }
	// CreateOption is accepted by Put.
	CreateOption struct{ set func(*params) }
	// PrevOption is accepted by Put, Delete, OpPut, OpDelete, OpDeleteRange and Watch.
	PrevOption struct{ set func(*params) }
	// LeaseOption is accepted by Put and OpPut.
	LeaseOption struct{ set func(*params) }
	// TTLOption is accepted by Put, OpPut, Increment, OpIncrement and Lock.
	TTLOption struct{ set func(*params) }
	// FollowOption is accepted by Watch.
	FollowOption struct{ set func(*params) }
	// QueueOption is accepted by Lock.
	QueueOption struct{ set func(*params) }
	// GuardOption is accepted by writes to keys and jobs, such as Put, Txn.Commit and Queue.Enqueue. The zero
	// value is invalid.
	GuardOption struct{ guard guard }
	// IdempotencyOption is accepted by most writes to keys and jobs, and by LeaseGrant, LeaseRevoke and
	// Compact.
	IdempotencyOption struct{ set func(*params) }
)

func (o Freshness) toGet(p *params)          { o.set(p) }
func (o Freshness) toList(p *params)         { o.set(p) }
func (o Freshness) toCount(p *params)        { o.set(p) }
func (o Freshness) toTxn(p *params)          { o.set(p) }
func (o ReadOption) toGet(p *params)         { o.set(p) }
func (o ReadOption) toList(p *params)        { o.set(p) }
func (o ReadOption) toCount(p *params)       { o.set(p) }
func (o ReadOption) toOpRange(p *params)     { o.set(p) }
func (o RangeOption) toList(p *params)       { o.set(p) }
func (o RangeOption) toOpRange(p *params)    { o.set(p) }
func (o OrderOption) toList(p *params)       { o.set(p) }
func (o OrderOption) toOpRange(p *params)    { o.set(p) }
func (o ResultOption) toList(p *params)      { o.set(p) }
func (o SelectOption) toOpRange(p *params)   { o.set(p) }
func (o ConditionOption) toPut(p *params)    { o.set(p) }
func (o ConditionOption) toDelete(p *params) { o.set(p) }
func (o CreateOption) toPut(p *params)       { o.set(p) }
func (o PrevOption) toPut(p *params)         { o.set(p) }
func (o PrevOption) toDelete(p *params)      { o.set(p) }
func (o PrevOption) toOpPut(p *params)       { o.set(p) }
func (o PrevOption) toOpWrite(p *params)     { o.set(p) }
func (o PrevOption) toWatch(p *params)       { o.set(p) }
func (o FollowOption) toWatch(p *params)     { o.set(p) }
func (o LeaseOption) toPut(p *params)        { o.set(p) }
func (o LeaseOption) toOpPut(p *params)      { o.set(p) }
func (o TTLOption) toPut(p *params)          { o.set(p) }
func (o TTLOption) toOpPut(p *params)        { o.set(p) }
func (o TTLOption) toLock(p *params)         { o.set(p) }
func (o QueueOption) toLock(p *params)       { o.set(p) }
func (o GuardOption) toPut(p *params)        { o.toWrite(p) }
func (o GuardOption) toDelete(p *params)     { o.toWrite(p) }
func (o GuardOption) toWrite(p *params)      { p.guards = append(p.guards, o.guard) }
func (o GuardOption) toTxn(p *params)        { o.toWrite(p) }

func (o IdempotencyOption) toPut(p *params)    { o.set(p) }
func (o IdempotencyOption) toDelete(p *params) { o.set(p) }
func (o IdempotencyOption) toWrite(p *params)  { o.set(p) }
func (o IdempotencyOption) toTxn(p *params)    { o.set(p) }

// Linearizable makes a read observe every write that was acknowledged before it began. This is the
// default.
func Linearizable() Freshness {
	return Freshness{func(p *params) { p.linearizable = true }}
}

// MaxStaleness makes a read observe every write that was acknowledged more than d before it began.
// The duration must be positive. A member serves the read locally if it can prove that it is fresh
// enough. The option may be combined with MinRevision.
//
// Reads with MaxStaleness, MinRevision or Stale also observe everything that this client has read
// or written. A read that immediately follows a write may therefore wait for replication. A
// partitioned member cannot serve a client that has seen a later revision; if no other member can
// either, the read fails with [ErrNotFresh].
func MaxStaleness(d time.Duration) Freshness {
	return Freshness{func(p *params) { p.bounded, p.maxStaleness = true, d }}
}

// MinRevision makes a read wait until the member has applied the given revision, typically one received from
// another process. Except with AnyState, reads observe [Client.Revision] even without this option. The read
// fails with [ErrNotFresh] if the revision is not reached in time.
func MinRevision(revision uint64) Freshness {
	return Freshness{func(p *params) { p.session, p.minRevision = true, revision }}
}

// Stale lets a read observe any state that is at least as recent as what this client has seen. It
// does not require a leader.
func Stale() Freshness {
	return Freshness{func(p *params) { p.stale = true }}
}

// AnyState lets any running member serve a read from its local state. The result may predate this
// client's own writes, and successive reads may go backwards.
func AnyState() Freshness {
	return Freshness{func(p *params) { p.anyState = true }}
}

// AtRevision reads the state at a past revision. The read fails with [ErrCompacted] if the revision
// has been compacted, and with [ErrFutureRevision] if it does not exist yet. With this option,
// OpRange does not observe the writes of its own transaction.
func AtRevision(revision uint64) ReadOption {
	return ReadOption{func(p *params) { p.revision, p.hasRevision = revision, true }}
}

// Limit restricts the result to n items, where n must be at least 1.
func Limit(n int) RangeOption {
	return RangeOption{func(p *params) { p.limit, p.hasLimit, p.noLimit = n, true, false }}
}

// KeysOnly omits values, leaving Item.Value nil.
func KeysOnly() RangeOption {
	return RangeOption{func(p *params) { p.keysOnly = true }}
}

// Reverse returns items in descending order of their key, or of the attribute selected by a SortBy
// option.
func Reverse() OrderOption {
	return OrderOption{func(p *params) { p.reverse = true }}
}

// After makes a list continue after the given key, or before it with Reverse. An empty key starts at the
// beginning. Each page then reads the current state instead of the first page's revision, so the list never
// fails with [ErrCompacted]. A key that exists throughout is yielded exactly once.
func After(key string) ResultOption {
	return ResultOption{func(p *params) { p.afterKey, p.hasAfter = key, true }}
}

// RevisionTo stores the revision of a list before the first item is yielded, even if the list is
// empty. A Watch with FromRevision(revision + 1) then delivers every later change. Concurrent lists
// must not share the option.
func RevisionTo(revision *uint64) ResultOption {
	return ResultOption{func(p *params) { p.revisionTo = revision }}
}

// IfRevision makes a write fail with [ErrConflict] unless the key's ModRevision equals the given
// revision. For Put, 0 requires that the key does not exist. For Delete and Patch, 0 is invalid.
//
// A write whose conditions contradict each other fails with [ErrBadRequest].
func IfRevision(modRevision uint64) ConditionOption {
	if modRevision == 0 {
		return ConditionOption(IfAbsent())
	}
	return ConditionOption{func(p *params) { p.require(condition{kind: ifRevision, revision: modRevision}) }}
}

// IfExists applies a write only if the key exists.
func IfExists() ConditionOption {
	return ConditionOption{func(p *params) { p.require(condition{kind: ifExists}) }}
}

// IfAbsent applies a Put only if the key does not exist.
func IfAbsent() CreateOption {
	return CreateOption{func(p *params) { p.require(condition{kind: ifAbsent}) }}
}

// WithPrev includes the previous item in a write's result or in watch events.
func WithPrev() PrevOption {
	return PrevOption{func(p *params) { p.prev = true }}
}

// FromRevision starts a Watch at the given revision, inclusive. The watch fails with [ErrCompacted]
// if the revision has been compacted, and with [ErrFutureRevision] if it is later than the next
// revision.
func FromRevision(revision uint64) FollowOption {
	return FollowOption{func(p *params) { p.from, p.hasFrom = revision, true }}
}

// Initial makes a Watch yield the existing items (FrameItems) and FrameSynced before any changes.
func Initial() FollowOption {
	return FollowOption{func(p *params) { p.initial = true }}
}

// WithProgress makes an idle Watch periodically report its revision in a FrameProgress.
func WithProgress() FollowOption {
	return FollowOption{func(p *params) { p.progress = true }}
}

// WithResync makes a Watch resynchronize instead of failing with [ErrCompacted]. The watch yields
// FrameReset, the current items (FrameItems) and FrameSynced, and then resumes with changes. Keys
// that are missing from the new items have been deleted.
func WithResync() FollowOption {
	return FollowOption{func(p *params) { p.resync = true }}
}

// WithLease attaches the key to a lease, so that it is deleted when the lease expires or is revoked. A later
// put without this option or KeepLease detaches the key from the lease. The write fails with [ErrLeaseNotFound]
// if the lease does not exist. If both WithLease and WithTTL are given, the last one wins.
func WithLease(id uint64) LeaseOption {
	return LeaseOption{func(p *params) { p.forgetExpiry(); p.lease, p.hasLease = id, true }}
}

// WithExpiresAt deletes the key at t unless it is overwritten. This deadline is not postponed by
// outages or restores: no linearizable read or condition sees the key once the clocks of a majority of voters
// have reached it. A time in the past expires the key at once; the zero time is an error. It replaces an
// earlier WithLease, WithTTL or KeepLease.
func WithExpiresAt(t time.Time) LeaseOption {
	ms, _ := units.DeadlineMS(t) // an invalid time yields 0, which checkLease rejects
	return LeaseOption{func(p *params) { p.forgetExpiry(); p.expiresAtMS, p.hasExpiresAt = ms, true }}
}

// WithTTLUntil is [WithTTL] for a TTL that has already begun, such as that of a copied key. Its current period
// ends at t at the latest, and a touch starts a whole new one.
func WithTTLUntil(ttl time.Duration, t time.Time) LeaseOption {
	ms, _ := units.DeadlineMS(t) // an invalid time yields 0, which checkLease rejects
	return LeaseOption{func(p *params) { WithTTL(ttl).set(p); p.ttlEndsAtMS, p.hasTTLEnd = ms, true }}
}

// TTLPauses makes the TTL of [WithTTL] stop during an outage and in a backup, as a lease does. Use it for a key that
// must not expire while its writer cannot reach the cluster, such as a heartbeat. Touches and [KeepLease] keep the
// kind of a TTL.
func TTLPauses() LeaseOption {
	return LeaseOption{func(p *params) { p.ttlPauses = true }}
}

func (p *params) forgetExpiry() {
	p.lease, p.ttl, p.expiresAtMS, p.ttlEndsAtMS = 0, 0, 0, 0
	p.hasLease, p.hasTTL, p.hasExpiresAt, p.hasTTLEnd, p.keepLease = false, false, false, false, false
}

// KeepLease makes a put preserve the key's lease and remaining TTL. The write fails with [ErrNotFound] if the
// key does not exist, so it cannot revive an expired key. Of KeepLease, WithLease, WithTTL and WithExpiresAt,
// the last one wins.
func KeepLease() LeaseOption {
	return LeaseOption{func(p *params) { p.forgetExpiry(); p.keepLease = true }}
}

// Evictable lets the cluster delete the key to make room, as a cache would. A later put without this option makes
// the key ordinary again. Counters, patches, touches and [View.Update] keep the mark.
func Evictable() LeaseOption {
	return LeaseOption{func(p *params) { p.evictable = true }}
}

// WithTTL attaches the key to a new lease that is not renewed, so the cluster deletes the key after ttl unless
// it is overwritten. The TTL must be between a millisecond and ten years. It is rounded up to whole
// milliseconds. It runs in real time, unless the put has [TTLPauses].
//
// For Lock, it sets how long the lock remains held after its last renewal: at least one second, and 10 by default.
func WithTTL(ttl time.Duration) TTLOption {
	return TTLOption{func(p *params) { p.forgetExpiry(); p.ttl, p.hasTTL = roundKeyTTL(ttl), true }}
}

// WithWait limits the wait for a lock to d. If d is 0, the lock is acquired only if it is free.
func WithWait(d time.Duration) QueueOption {
	return QueueOption{func(p *params) { p.wait, p.hasWait = d, true }}
}

// WithOwner sets the description that others see in LockHolder.Owner. It must be valid UTF-8 of at
// most 1,024 bytes.
func WithOwner(owner string) QueueOption {
	return QueueOption{func(p *params) { p.owner = owner }}
}

// LeaveWithConnection removes a lock request from the queue as soon as its connection closes. Use
// it in programs that may be killed while waiting or that exit without calling Client.Close. In
// exchange, the request moves to the back of the queue if its member stops. If the member is
// killed, the orphaned request may hold the lock for one TTL.
//
// By default, a request keeps its position across member failures, and the client removes it when
// the call is canceled.
func LeaveWithConnection() QueueOption {
	return QueueOption{func(p *params) { p.leaves = true }}
}

// WithGuard makes a write fail with [ErrGuardFailed] unless the lock is held with the given fencing
// token (see [Lock.Token]). The check is atomic with the write, so a process that lost the lock
// while suspended cannot write. A write may have up to 16 guards, each for a different lock.
func WithGuard(lock string, token uint64) GuardOption {
	return GuardOption{guard{lock: lock, token: token}}
}

// WithOwnership makes a write fail with [ErrGuardFailed] unless the pool's partition is owned with
// the given fencing token (see PartitionOwner.Token). The check is atomic with the write, so an
// instance that lost the partition while suspended cannot write. An owner that has been asked to
// release the partition may write until it does so. A write may have up to 16 lock and partition
// guards in total.
func WithOwnership(pool string, partition int, token uint64) GuardOption {
	return GuardOption{guard{pool: pool, partition: partition, token: token}}
}

// WithIdempotencyKey ensures that a write is applied at most once. The key must consist of 1 to 128 visible
// ASCII characters. For at least 10 minutes, a retry from any process returns the original result with Replayed
// set, and a different write with the same key fails with [ErrIdempotencyKeyReused]. The client retries such a
// write even if its outcome is unknown, and the caller may retry it after [ErrUnknown].
//
// The cluster keeps each result in memory for that time, which adds up at high write rates.
func WithIdempotencyKey(key string) IdempotencyOption {
	return IdempotencyOption{func(p *params) { p.idempotencyKey, p.hasIdempotencyKey = key, true }}
}

// params holds the combined options of one call.
type params struct {
	linearizable, bounded, session, stale, anyState bool
	maxStaleness                                    time.Duration
	minRevision                                     uint64

	hasRevision, hasLimit bool
	revision              uint64
	limit                 int
	keysOnly, reverse     bool
	noLimit               bool
	revisionTo            *uint64 // set by RevisionTo
	where                 Conditions
	// onCheck is set for a read through a Tx, and receives the check of each page.
	onCheck func(string) error
	// selection is nil for most operations, and immutable once its Op is built.
	selection *selection

	condition condition
	prev      bool

	hasAfter bool
	afterKey string

	min, max   *int64
	increments []*trivetpb.Increment
	delay      time.Duration
	runAt      time.Time
	group      string
	unique     string
	hasUnique  bool
	replace    bool
	nack       nack

	hasLease, hasTTL bool
	ttlPauses        bool
	keepLease        bool
	evictable        bool
	hasExpiresAt     bool
	expiresAtMS      uint64
	hasTTLEnd        bool
	ttlEndsAtMS      uint64
	lease            uint64
	ttl              time.Duration

	maxAge time.Duration

	hasFrom, initial, progress bool
	resync                     bool
	from                       uint64

	hasWait, leaves bool
	wait            time.Duration
	owner           string

	guards            []guard
	hasIdempotencyKey bool
	idempotencyKey    string
}

// noParams is the zero params, shared by calls without options. It must not be modified.
var noParams params

// paramsOf combines a call's options by applying set to each. The result must not be modified. Without options
// it returns noParams, to avoid an allocation: params escapes through the option functions.
func paramsOf[Option any](opts []Option, set func(Option, *params)) *params {
	if len(opts) == 0 {
		return &noParams
	}
	p := new(params)
	for _, o := range opts {
		set(o, p)
	}
	return p
}

// guard is a lock that must be held for a write to be applied or, if pool is set, a partition that
// must be owned.
type guard struct {
	lock, pool string
	partition  int
	token      uint64
}

type condition struct {
	kind     conditionKind
	revision uint64
}

type conditionKind int

const (
	noCondition conditionKind = iota
	ifRevision
	ifExists
	ifAbsent
	// contradictory stands for conditions that cannot all hold. checkGuards refuses it.
	contradictory
)

// require adds a condition to the one that the write already has.
func (p *params) require(c condition) {
	switch old := p.condition; {
	case old.kind == noCondition, old.kind == ifExists && c.kind == ifRevision:
		p.condition = c
	case old == c, old.kind == ifRevision && c.kind == ifExists:
	default:
		p.condition = condition{kind: contradictory}
	}
}

// checkLimit refuses an invalid limit.
func (p *params) checkLimit(op string) *Error {
	if p.hasLimit && p.limit < 1 {
		return refusal(op, trivetpb.Code_BAD_REQUEST, "Limit must be at least 1")
	}
	return nil
}

// addTo adds the header with the write's condition.
func (c condition) addTo(h http.Header) {
	switch {
	case c.kind == ifExists:
		h["If-Match"] = []string{"*"}
	case c.kind == ifAbsent:
		h["If-None-Match"] = []string{"*"}
	case c.kind == ifRevision:
		h["If-Match"] = []string{`"` + strconv.FormatUint(c.revision, 10) + `"`}
	}
}
