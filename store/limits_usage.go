package store

import (
	"iter"
	"runtime"
	"slices"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/ledger"
)

// This file reports who uses the space. The quotas are those of when the View was opened.

// KeyUsage is the number and the size of some keys. Bytes counts as a quota does, without index entries.
type KeyUsage struct{ Keys, Bytes uint64 }

// Add counts an item.
func (u *KeyUsage) Add(it Item) {
	u.Keys++
	u.Bytes += uint64(len(it.Key)+len(it.Value)) + itemOverheadBytes
}

// Usage scans a range, and calls counted after each key. It stops early if that returns false.
func (v *View) Usage(r *trivetpb.KeyRange, counted func() bool) (u KeyUsage) {
	v.mustBeOpen()
	defer runtime.KeepAlive(v)
	v.scanAhead(r, func(c *keyindex.Chain, found *keyindex.Version) bool {
		u.Keys++
		u.Bytes += itemBytes(c.Key(), found)
		return counted()
	})
	return u
}

// QuotaOf returns the quota that limits exactly this prefix, as a whole or as a child, and whether there is one.
func (v *View) QuotaOf(prefix string) (PrefixQuota, bool) {
	if i, ok := v.rest.quotas.find(prefix); ok {
		return v.rest.quotas[i], true
	}
	if parent := v.rest.childQuotas.parentOf(prefix); parent != nil && parent.limitOf(prefix) != ledger.Never {
		return parent.report(prefix), true
	}
	return PrefixQuota{}, false
}

// report is child, and also tells whether the child is still being counted.
func (q *childQuota) report(prefix string) PrefixQuota {
	child := *q.child(prefix)
	if q.Counting() && q.uncounted < child.keys().End {
		child.uncounted = q.uncounted
	}
	return child
}

// NearQuotaPercent is the part of its limit from which a child counts as near that limit. Evictable keys do not count.
const NearQuotaPercent = 80

// ChildQuota describes the quota for each child of a prefix.
type ChildQuota struct {
	// PrefixQuota has the usage of the whole prefix, and the limit of a child without an override. That limit is 0
	// if only overrides are left.
	PrefixQuota
	// Children counts the children that have keys, and NearLimit those of them that have reached NearQuotaPercent.
	Children, NearLimit uint64
}

// ChildQuotas returns the quotas for each child of a prefix, sorted by prefix. It visits every child.
func (v *View) ChildQuotas() (all []ChildQuota) {
	for _, q := range v.rest.childQuotas {
		info := ChildQuota{PrefixQuota: q.PrefixQuota, Children: uint64(q.usage.Len())}
		btrees.Of(q.usage.Map).Scan(func(prefix string, u childUsage) bool {
			info.NearLimit += cast.Bit((u.bytes-u.evictable)*100/NearQuotaPercent >= q.limitOf(prefix))
			return true
		})
		all = append(all, info)
	}
	return all
}

// QuotaOverrides yields the children of a prefix that have a quota of their own, in order. PrefixQuotas omits them.
func (v *View) QuotaOverrides(parent string) iter.Seq[PrefixQuota] {
	return func(yield func(PrefixQuota) bool) {
		if i, ok := v.rest.childQuotas.find(parent); ok {
			q := v.rest.childQuotas[i]
			btrees.Of(q.overrides.Map).Scan(func(prefix string, _ uint64) bool { return yield(q.report(prefix)) })
		}
	}
}

func (all childQuotas) frozen() bool {
	return !slices.ContainsFunc(all, func(q *childQuota) bool { return q.usage.Frozen == nil || q.overrides.Frozen == nil })
}

func (all childQuotas) freeze() {
	for _, q := range all {
		btrees.Freeze(&q.usage)
		btrees.Freeze(&q.overrides)
	}
}

// forView returns read-only copies of the quotas, which must be frozen.
func (all childQuotas) forView() (copies childQuotas) {
	for _, q := range all {
		c := *q
		c.usage, c.overrides = btrees.COWOf(q.usage.Frozen), btrees.COWOf(q.overrides.Frozen)
		copies = append(copies, &c)
	}
	return copies
}
