package store

import (
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/levels"
	"trivet/store/internal/statehash"
)

// These constants are part of the state machine and must never change.
const (
	// MaxPrefixQuotas is the maximum number of prefix quotas and child quotas together.
	MaxPrefixQuotas = 64
	// firstCountWork is the work that the command that sets a quota may spend on counting existing keys, from
	// levels.Meter.
	firstCountWork = 1 << 14
)

const prefixQuotasFeature = "prefix quotas"

// PrefixQuota limits the size of the keys with a prefix.
type PrefixQuota struct {
	Prefix string
	// UsedBytes counts keys, values and itemOverheadBytes for each. It can exceed LimitBytes.
	LimitBytes, UsedBytes uint64
	// EvictableBytes is the part of UsedBytes that evictable keys hold, without their index entries.
	EvictableBytes uint64
	// Indexes says that UsedBytes also counts the keys' index entries.
	Indexes bool
	// uncounted is the first key that UsedBytes does not include yet, or empty if it includes all.
	uncounted string
}

// Counting reports whether UsedBytes still lacks keys that existed when the quota was set.
func (q PrefixQuota) Counting() bool { return q.uncounted != "" }

// counts reports whether UsedBytes includes the key.
func (q *PrefixQuota) counts(key string) bool {
	return strings.HasPrefix(key, q.Prefix) && (!q.Counting() || key < q.uncounted)
}

// PrefixQuotas returns the quotas as of when the View was opened, sorted by prefix.
func (v *View) PrefixQuotas() []PrefixQuota { return slices.Clone(v.rest.quotas) }

// prefixQuotas is sorted by prefix. Prefixes may be nested.
type prefixQuotas []PrefixQuota

func (all prefixQuotas) find(prefix string) (int, bool) {
	return slices.BinarySearchFunc(all, prefix, func(q PrefixQuota, prefix string) int { return strings.Compare(q.Prefix, prefix) })
}

// charge records that a key changed from one version to another. Either may be nil or a tombstone.
func (all prefixQuotas) charge(key string, from, to *keyindex.Version) {
	for i := range all {
		if q := &all[i]; q.counts(key) {
			q.UsedBytes += liveBytes(key, to) - liveBytes(key, from)
			q.EvictableBytes += evictableBytes(key, to) - evictableBytes(key, from)
		}
	}
}

// entriesExceed reports whether a prefix quota fails the build of an index at a key. Below levels.WholeQuotas, one that
// counts the key's index entries does if it is exceeded, even without its evictable keys.
func (st *state) entriesExceed(key string) bool {
	return st.Settings.Level < levels.WholeQuotas && slices.ContainsFunc(st.limits.quotas, func(q PrefixQuota) bool {
		return q.Indexes && q.counts(key) && q.UsedBytes-q.EvictableBytes > q.LimitBytes
	})
}

func liveBytes(key string, v *keyindex.Version) uint64 {
	if !v.Live() {
		return 0
	}
	return itemBytes(key, v)
}

// counting returns the first quota that is still counting, or nil.
func (room *limitRoom) counting() *PrefixQuota {
	if i := slices.IndexFunc(room.quotas, PrefixQuota.Counting); i >= 0 {
		return &room.quotas[i]
	}
	return nil
}

func (all prefixQuotas) hash() (sum uint64) {
	for _, q := range all {
		sum += statehash.Mix(statehash.PrefixQuota, statehash.OfText(q.Prefix), q.LimitBytes, q.UsedBytes, statehash.OfText(q.uncounted)) + cast.Bit(q.Indexes)*statehash.Mix(statehash.PrefixQuota, statehash.OfText(q.Prefix))
	}
	return sum
}

func checkQuotaPrefix(prefix []byte) *trivetpb.Problem {
	if len(prefix) == 0 || len(prefix) > MaxKeyBytes || !utf8.Valid(prefix) { // the prefix becomes a metric label, which must be UTF-8
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a quota needs a key prefix of 1 to %d bytes of UTF-8", MaxKeyBytes)
	}
	return nil
}

func checkQuotaSet(c *trivetpb.QuotaSet) *trivetpb.Problem {
	if c.Each && !strings.HasSuffix(cast.String(c.Prefix), "/") {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a quota for each child needs a prefix that ends with a slash")
	}
	return checkQuotaPrefix(c.Prefix)
}

func tooManyQuotas() *trivetpb.Problem {
	return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the cluster already has the maximum of %d prefix quotas", MaxPrefixQuotas)
}

// setQuota adds, changes or removes a quota. It counts only a first batch of the existing keys, and Expire
// commands count the rest, so that a large prefix does not delay other writes.
func (a *applier) setQuota(c *trivetpb.QuotaSet) *trivetpb.Problem {
	prefix := string(c.Prefix)
	i, exists := a.limits.quotas.find(prefix)
	switch parent := a.limits.childQuotas.parentOf(prefix); {
	case c.Each:
		return a.setChildQuota(c)
	case parent != nil:
		return a.setOverride(parent, c)
	case a.Settings.Level < levels.PrefixQuotas:
		return levels.Unsupported(prefixQuotasFeature)
	case exists && c.LimitBytes == 0:
		a.indexes.forgetEntries(prefix)
		a.limits.quotas = slices.Delete(a.limits.quotas, i, i+1)
	case exists && (c.Indexes == nil || *c.Indexes == a.limits.quotas[i].Indexes):
		a.limits.quotas[i].LimitBytes = c.LimitBytes
	case exists:
		a.indexes.forgetEntries(prefix)
		a.startQuota(&a.limits.quotas[i], c)
	case c.LimitBytes == 0:
		return trivetpb.Problemf(trivetpb.Code_NOT_FOUND, "the prefix %q has no quota", prefix)
	case len(a.limits.quotas)+len(a.limits.childQuotas) == MaxPrefixQuotas:
		return tooManyQuotas()
	default:
		a.limits.quotas = slices.Insert(a.limits.quotas, i, PrefixQuota{})
		a.startQuota(&a.limits.quotas[i], c)
	}
	a.limits.recountShared()
	return nil
}

// countsIndexes reports whether the quota that a command starts counts index entries.
func (a *applier) countsIndexes(c *trivetpb.QuotaSet) bool {
	if c.Indexes == nil {
		return a.Settings.Level >= levels.WholeQuotas
	}
	return *c.Indexes
}

func (a *applier) startQuota(q *PrefixQuota, c *trivetpb.QuotaSet) {
	prefix := string(c.Prefix)
	*q = PrefixQuota{Prefix: prefix, LimitBytes: c.LimitBytes, Indexes: a.countsIndexes(c), uncounted: prefix}
	if a.Settings.Level < levels.Meter {
		a.countFixed(q)
	} else {
		a.countUntil(q, a.budget.work+firstCountWork)
	}
}

// countUntil counts the next keys until the command's work reaches the given amount.
func (a *applier) countUntil(q *PrefixQuota, work uint64) {
	a.countKeys(q, work, func(c *keyindex.Chain, v *keyindex.Version) {
		q.UsedBytes += itemBytes(c.Key(), v)
		q.EvictableBytes += evictableBytes(c.Key(), v)
		if q.Indexes {
			a.countEntries(q, c)
		}
	})
}

// countKeys passes the next uncounted keys to count, and advances the quota's cursor. It skips tombstones, because
// members differ in how many they hold.
func (a *applier) countKeys(q *PrefixQuota, work uint64, count func(*keyindex.Chain, *keyindex.Version)) {
	if q.Indexes && !a.removeStaleUnder(q.Prefix, work) {
		return
	}
	from := q.uncounted
	q.uncounted = ""
	a.keys.ascend(from, func(c *keyindex.Chain) bool {
		switch v := c.Newest(); {
		case !strings.HasPrefix(c.Key(), q.Prefix):
			return false
		case !v.Live():
		case a.budget.work >= work:
			q.uncounted = strings.Clone(c.Key())
			return false
		default:
			a.budget.charge(1)
			a.meter(3) // reading the version misses the CPU cache
			count(c, v)
		}
		return true
	})
}

// exceededPrefixQuota returns the first quota or child that the command exceeds, or nil. A child precedes the quotas
// around it.
func (a *applier) exceededPrefixQuota(op *trivetpb.Op) *PrefixQuota {
	q := a.firstQuota(func(q *PrefixQuota) bool { return a.exceeds(op, q) })
	if len(a.limits.grownChildren) > 0 {
		if child := a.exceededChild(op); child != nil && (q == nil || len(child.Prefix) > len(q.Prefix)) {
			return cmp.Or(a.exceededWithin(op, child), child)
		}
	}
	return q
}

// exceeds reports whether the quota is exceeded, and the command has increased its usage. It exempts the operations
// that workers need to empty a queue (see storesUnder and relievesQueue).
func (a *applier) exceeds(op *trivetpb.Op, q *PrefixQuota) bool {
	return q.UsedBytes > q.LimitBytes && storesUnder(op, q.Prefix) && !a.queues.relievesQueue(op) && a.growth(*q) > 0
}

// firstQuota returns the first quota that matches, or nil. From levels.Reads, a nested quota precedes those around
// it, because evicting for it may meet them too.
func (st *state) firstQuota(match func(*PrefixQuota) bool) *PrefixQuota {
	for i := range st.limits.quotas {
		if st.Settings.Level >= levels.Reads {
			i = len(st.limits.quotas) - 1 - i
		}
		if q := &st.limits.quotas[i]; match(q) {
			return q
		}
	}
	return nil
}

// overPrefixQuota returns the problem of a command that exceeds the quota.
func (a *applier) overPrefixQuota(q *PrefixQuota) *trivetpb.Problem {
	p := trivetpb.Problemf(trivetpb.Code_QUOTA_EXCEEDED, "the prefix %q would hold %d bytes, and its quota is %d: delete keys or finish jobs there, or raise it with trivet quota set",
		q.Prefix, q.UsedBytes, q.LimitBytes)
	if p.Limit = q.LimitBytes; q.Indexes {
		p.Detail += "; index entries count toward it"
		return a.indexes.deferIfStale(q.Prefix, p)
	}
	return p
}

// storesUnder reports whether op may store a client's data under prefix. Operations on existing jobs
// do not, although they add keys, because workers need them to empty a full queue.
func storesUnder(op *trivetpb.Op, prefix string) bool {
	var key []byte
	switch op := op.GetOp().(type) {
	case *trivetpb.Op_Put:
		key = op.Put.Key
	case *trivetpb.Op_Add:
		key = op.Add.Key
	case *trivetpb.Op_Patch:
		key = op.Patch.Key
	case *trivetpb.Op_Enqueue:
		return overlapsQueue(op.Enqueue.Queue, prefix)
	case *trivetpb.Op_Job:
		if changesSetting(op.Job) {
			return overlapsQueue(op.Job.Queue, prefix)
		}
	case *trivetpb.Op_Txn:
		stores := func(op *trivetpb.Op) bool { return storesUnder(op, prefix) }
		return slices.ContainsFunc(op.Txn.Then, stores) || slices.ContainsFunc(op.Txn.Else, stores)
	}
	return strings.HasPrefix(cast.String(key), prefix)
}

func overlapsQueue(name []byte, prefix string) bool {
	queue := queuePrefix + string(name) + "/"
	return strings.HasPrefix(queue, prefix) || strings.HasPrefix(prefix, queue)
}

// growth returns the bytes that the current command has added under the quota's prefix.
func (a *applier) growth(q PrefixQuota) uint64 {
	var added, removed uint64
	for c := range a.keys.changesFrom(a.mark) {
		if strings.HasPrefix(c.chain.Key(), q.Prefix) {
			added += liveBytes(c.chain.Key(), c.v)
			removed += liveBytes(c.chain.Key(), c.v.Prev())
		}
	}
	if q.Indexes {
		addedEntries, removedEntries := a.indexes.changedBytes(q.Prefix)
		added, removed = added+addedEntries, removed+removedEntries
	}
	return beyond(added, removed)
}
