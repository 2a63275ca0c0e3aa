package client

import (
	"net/http"
	"strconv"
	"time"

	"trivet/trivetpb"
)

// Each call accepts the options that make sense for it; others do not compile. If two options of a
// call set the same thing, the later one counts.
type (
	// GetOption is a Freshness or AtRevision.
	GetOption interface{ toGet(*params) }
	// ListOption is a Freshness, AtRevision, Limit, KeysOnly, Reverse or RevisionTo.
	ListOption interface{ toList(*params) }
	// CountOption is a Freshness or AtRevision.
	CountOption interface{ toCount(*params) }
	// TxnOption is WithGuard, WithOwnership or WithIdempotencyKey or, for a Txn that only reads,
	// a Freshness.
	TxnOption interface{ toTxn(*params) }
	// PutOption is IfRevision, IfAbsent, IfExists, WithLease, WithTTL, WithPrev,
	// WithGuard, WithOwnership or WithIdempotencyKey.
	PutOption interface{ toPut(*params) }
	// DeleteOption is IfRevision, IfExists, WithPrev, WithGuard, WithOwnership or
	// WithIdempotencyKey.
	DeleteOption interface{ toDelete(*params) }
	// WriteOption is WithGuard, WithOwnership or WithIdempotencyKey.
	WriteOption interface{ toWrite(*params) }
	// WatchOption is FromRevision, Initial, WithProgress, WithResync or WithPrev.
	WatchOption interface{ toWatch(*params) }
	// LockOption is WithTTL, WithWait, WithOwner or LeaveWithConnection.
	LockOption interface{ toLock(*params) }
	// OpPutOption is WithLease, WithTTL or WithPrev.
	OpPutOption interface{ toOpPut(*params) }
	// OpWriteOption is WithPrev.
	OpWriteOption interface{ toOpWrite(*params) }
	// OpRangeOption is Limit, KeysOnly, Reverse, AtRevision, NoLimit, one of the SortBy functions, or a
	// bound such as MinModRevision.
	OpRangeOption interface{ toOpRange(*params) }
)

// The types of the options: one for each set of calls.
type (
	// Freshness is how fresh a read must be.
	Freshness struct{ set func(*params) }
	// ReadOption goes with Get, List, Count and OpRange.
	ReadOption struct{ set func(*params) }
	// RangeOption goes with List and OpRange.
	RangeOption struct{ set func(*params) }
	// OrderOption goes with List and OpRange.
	OrderOption struct{ set func(*params) }
	// ResultOption goes with List.
	ResultOption struct{ set func(*params) }
	// SelectOption goes with OpRange.
	SelectOption struct{ set func(*params) }
	// ConditionOption goes with Put and Delete.
	ConditionOption struct{ set func(*params) }
	// CreateOption goes with Put.
	CreateOption struct{ set func(*params) }
	// PrevOption goes with Put, Delete, OpPut, OpDelete, OpDeleteRange and Watch.
	PrevOption struct{ set func(*params) }
	// LeaseOption goes with Put and OpPut.
	LeaseOption struct{ set func(*params) }
	// TTLOption goes with Put, OpPut and Lock.
	TTLOption struct{ set func(*params) }
	// FollowOption goes with Watch.
	FollowOption struct{ set func(*params) }
	// QueueOption goes with Lock.
	QueueOption struct{ set func(*params) }
	// GuardOption goes with Put, Delete, DeleteRange, Add and Txn. The zero value guards nothing, and is refused.
	GuardOption struct{ guard guard }
	// IdempotencyOption goes with every write.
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

// Linearizable reads see every write that was acknowledged anywhere before the read began. It is
// the default.
func Linearizable() Freshness {
	return Freshness{func(p *params) { p.linearizable = true }}
}

// MaxStaleness reads see every write that was acknowledged more than d before the read began. They
// cost nothing extra if the node can prove by itself that it is that fresh, and has everything that
// this Client has seen. It may be combined with MinRevision. d must be above zero.
//
// These reads, and the weaker ones below, are never behind what this Client has seen or written
// before, whichever node answers. The price is a wait if a read comes right after a write, for as
// long as a change takes from node to node. And a node that is cut off from the others cannot
// answer a Client that has seen more elsewhere (ErrNotFresh, after other nodes were asked too).
func MaxStaleness(d time.Duration) Freshness {
	return Freshness{func(p *params) { p.bounded, p.maxStaleness = true, d }}
}

// MinRevision reads see the given revision and all before it; the node waits until it has them. It
// is for a revision that another process has passed on: reads wait for those that this Client has
// seen (Client.Revision) in any case. The error is ErrNotFresh if the revision did not arrive in
// the call's time.
func MinRevision(revision uint64) Freshness {
	return Freshness{func(p *params) { p.session, p.minRevision = true, revision }}
}

// Stale reads see some past state, but nothing older than this Client has seen. They need no
// leader, only a node that has that much.
func Stale() Freshness {
	return Freshness{func(p *params) { p.stale = true }}
}

// AnyState reads see whatever the answering node has, and every node that runs can serve them. They
// may be behind what this Client has seen or written. Two such reads may be answered by two nodes,
// the second by the one that is further behind.
func AnyState() Freshness {
	return Freshness{func(p *params) { p.anyState = true }}
}

// AtRevision reads the state as of an old revision. The error is ErrCompacted if the cluster no
// longer has the revision, and ErrFutureRevision if it does not exist yet. An OpRange then sees
// nothing of what its Txn writes.
func AtRevision(revision uint64) ReadOption {
	return ReadOption{func(p *params) { p.revision, p.hasRevision = revision, true }}
}

// Limit ends a range after n items; n is at least 1.
func Limit(n int) RangeOption {
	return RangeOption{func(p *params) { p.limit, p.hasLimit, p.noLimit = n, true, false }}
}

// KeysOnly leaves the values out: Item.Value is nil.
func KeysOnly() RangeOption {
	return RangeOption{func(p *params) { p.keysOnly = true }}
}

// Reverse lists from the last key to the first. An OpRange that is sorted by something else has the
// greatest first.
func Reverse() OrderOption {
	return OrderOption{func(p *params) { p.reverse = true }}
}

// RevisionTo stores the revision that the list is read at, before the first item comes, and also if there is none. A Watch of
// the same keys with FromRevision(revision + 1) has every change since. Lists that run at the same time need an option each.
func RevisionTo(revision *uint64) ResultOption {
	return ResultOption{func(p *params) { p.revisionTo = revision }}
}

// IfRevision applies the write only if the key's ModRevision is still the given one; else the write
// fails with ErrConflict. With Put, 0 is the revision of a key that does not exist, so the
// ModRevision of the zero Item creates the key. With Delete 0 is refused.
func IfRevision(modRevision uint64) ConditionOption {
	return ConditionOption{func(p *params) {
		p.condition = condition{kind: ifRevision, revision: modRevision}
	}}
}

// IfExists applies the write only if the key exists. IfRevision of 1 or more asks for that too, and stays in force beside it. Of conditions that
// contradict each other, the later one counts.
func IfExists() ConditionOption {
	return ConditionOption{func(p *params) {
		if p.condition.revision == 0 {
			p.condition = condition{kind: ifExists}
		}
	}}
}

// IfAbsent applies the Put only if the key does not exist. Of conditions that contradict each other, the later one counts.
func IfAbsent() CreateOption {
	return CreateOption{func(p *params) { p.condition = condition{kind: ifAbsent} }}
}

// WithPrev adds the item as it was before to the result, or to the events of a Watch.
func WithPrev() PrevOption {
	return PrevOption{func(p *params) { p.prev = true }}
}

// FromRevision makes a Watch begin with the changes of a revision, which may be a past one or the
// next one. The error is ErrCompacted if the cluster no longer has the revision, and
// ErrFutureRevision if it is greater than the next one.
func FromRevision(revision uint64) FollowOption {
	return FollowOption{func(p *params) { p.from, p.hasFrom = revision, true }}
}

// Initial makes a Watch begin with the existing items (FrameItems), followed by FrameSynced and
// then every change since.
func Initial() FollowOption {
	return FollowOption{func(p *params) { p.initial = true }}
}

// WithProgress makes a Watch report up to which revision it has come while nothing changes
// (FrameProgress).
func WithProgress() FollowOption {
	return FollowOption{func(p *params) { p.progress = true }}
}

// WithResync makes a Watch continue if the cluster no longer has the history that it needs, instead
// of ending with ErrCompacted. It yields FrameReset, then the items that exist now (FrameItems) and
// FrameSynced, as Initial does, and then every change since. Keys that are not among the new items
// were deleted meanwhile.
func WithResync() FollowOption {
	return FollowOption{func(p *params) { p.resync = true }}
}

// WithLease attaches the key to a lease (LeaseGrant): it is deleted when the lease ends. A later
// write of the key without this option detaches it. The error is ErrLeaseNotFound if there is no
// such lease. Of WithLease and WithTTL, the later one counts.
func WithLease(id uint64) LeaseOption {
	return LeaseOption{func(p *params) { p.lease, p.hasLease, p.ttl, p.hasTTL = id, true, 0, false }}
}

// WithTTL attaches the key to a lease of its own that nobody keeps alive. The cluster deletes the
// key after ttl, by its own clock, unless it is written again before. ttl is 1 s to ten years, in
// whole milliseconds.
//
// With Lock, it is how long the lock stays held after it was last renewed, so that it becomes free
// if its holder is gone. The default there is 10 s.
func WithTTL(ttl time.Duration) TTLOption {
	return TTLOption{func(p *params) { p.ttl, p.hasTTL, p.lease, p.hasLease = ttl, true, 0, false }}
}

// WithWait limits the wait for a lock to d; with 0 the lock is taken only if it is free.
func WithWait(d time.Duration) QueueOption {
	return QueueOption{func(p *params) { p.wait, p.hasWait = d, true }}
}

// WithOwner says who holds the lock or waits for it, for others to see: see LockHolder. It is UTF-8
// of at most 1,024 bytes.
func WithOwner(owner string) QueueOption {
	return QueueOption{func(p *params) { p.owner = owner }}
}

// LeaveWithConnection makes the cluster remove a waiting request for a lock from the queue as soon
// as its connection is cut, because the context, the Client or the process has ended. It is for
// programs that are killed while they wait, or that end without Client.Close.
// The price: if the request's node stops, the request starts again at the end of the queue. If the
// node was killed, what the request left behind there may hold the lock for a ttl.
//
// Without this option a request keeps its position whatever happens to its node. If it is given up,
// the Client takes it out of the queue.
func LeaveWithConnection() QueueOption {
	return QueueOption{func(p *params) { p.leaves = true }}
}

// WithGuard applies the write only while the lock is held with this token (Lock.Token); else the
// write fails with ErrGuardFailed. The cluster checks that in the same step as the write. So a
// process that was suspended and has lost the lock without noticing cannot write. A write may have
// up to 16 guards, for different locks.
func WithGuard(lock string, token uint64) GuardOption {
	return GuardOption{guard{lock: lock, token: token}}
}

// WithOwnership applies the write only while the partition of the pool is owned with this token
// (PartitionOwner.Token); else the write fails with ErrGuardFailed. The cluster checks that in the
// same step as the write. So an instance that was suspended and has lost its partitions without
// noticing cannot write. An owner that was asked to release the partition may write until it has. A
// write may have up to 16 guards, for locks and partitions together.
func WithOwnership(pool string, partition int, token uint64) GuardOption {
	return GuardOption{guard{pool: pool, partition: partition, token: token}}
}

// WithIdempotencyKey identifies the write, with 1 to 128 visible ASCII characters, so that the
// cluster applies it once. For at least 10 minutes, a repeat from anywhere gets the first one's
// answer (Replayed), and a different write with the same key fails with ErrIdempotencyKeyReused. So
// the client repeats the write after any failure, as it does with reads, even if the outcome of an
// attempt is unknown. The caller may do the same after ErrUnknown, with the same call.
//
// The cluster keeps every key's answer for that time, so a key for each write of a busy service
// costs it memory. A Txn with a key is sent as JSON, of at most 16 MiB: binary values take a third more
// there, and a control character in text six bytes.
func WithIdempotencyKey(key string) IdempotencyOption {
	return IdempotencyOption{func(p *params) { p.idempotencyKey, p.hasIdempotencyKey = key, true }}
}

// params is the combined options of one call.
type params struct {
	linearizable, bounded, session, stale, anyState bool
	maxStaleness                                    time.Duration
	minRevision                                     uint64

	hasRevision, hasLimit bool
	revision              uint64
	limit                 int
	keysOnly, reverse     bool
	noLimit               bool
	revisionTo            *uint64 // nil if nobody wants to know
	// selection is nil for most operations. It is not changed once its Op is made.
	selection *selection

	condition condition
	prev      bool

	hasLease, hasTTL bool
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

// noParams is for a call without options. It must not be changed.
var noParams params

// paramsOf combines the options of a call; set applies one of them. The result must not be changed.
// A call without options, which most are, allocates nothing: params would be on the heap, because
// an option could be any function.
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
)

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
	case c.kind == ifAbsent, c.kind == ifRevision && c.revision == 0:
		h["If-None-Match"] = []string{"*"}
	case c.kind == ifRevision:
		h["If-Match"] = []string{`"` + strconv.FormatUint(c.revision, 10) + `"`}
	}
}
