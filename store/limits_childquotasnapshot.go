package store

import (
	"strings"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
)

// writeChildQuotas writes each child quota, followed by its overrides. A reader derives the usage of the children
// from the keys.
func (v *View) writeChildQuotas(out *recordWriter) {
	for _, q := range v.rest.childQuotas {
		m := q.record()
		m.Each, m.Checksum, m.Unswept = true, q.checksum, cast.Bytes(q.unswept)
		out.write(quotaRecord(m))
		btrees.Of(q.overrides.Map).Scan(func(prefix string, limit uint64) bool {
			out.write(quotaRecord(&trivetpb.SnapshotQuota{Override: true, Prefix: cast.Bytes(prefix), LimitBytes: limit}))
			return out.err == nil
		})
	}
}

// childLoad recounts a child quota while a snapshot is read. The goroutine that indexes the keys owns entries.
type childLoad struct {
	keys, entries childCount
	// heapBytes is the memory of the children up to last. The keys of a child are adjacent.
	heapBytes uint64
	last      string
}

// childCount counts what the record covers in found, and what a restore keeps in restored, which is nil for other
// readers.
type childCount struct{ found, restored *childQuota }

func newChildCount(q PrefixQuota, keep keepMode) childCount {
	q.UsedBytes = 0
	if keep == keepAll {
		return childCount{found: newChildQuota(q)}
	}
	c := childCount{found: &childQuota{PrefixQuota: q}}
	if keep == keepBackup {
		q.uncounted = ""
		c.restored = newChildQuota(q)
	}
	return c
}

// add counts bytes of a key under the quota's prefix. dropped says that a restore deletes the key.
func (c childCount) add(key string, bytes, evictable uint64, dropped bool) {
	if c.found.counts(key) {
		c.found.add(key, bytes, evictable)
	}
	if c.restored != nil && !dropped {
		c.restored.add(key, bytes, evictable)
	}
}

func (in *nonKeyReader) countChildKey(key string, v *keyindex.Version, dropped bool) {
	for i := range in.childLoads {
		if load := &in.childLoads[i]; strings.HasPrefix(key, load.keys.found.Prefix) {
			load.keys.add(key, itemBytes(key, v), evictableBytes(key, v), dropped)
			if child := load.keys.found.childOf(key); child != "" && child != load.last {
				load.heapBytes, load.last = load.heapBytes+heapBytesOfChild(child), strings.Clone(child)
			}
		}
	}
}

func (in *nonKeyReader) countChildEntries(x *index, k loadedKey, held indexed) {
	for i := range in.childLoads {
		entries := in.childLoads[i].entries // another goroutine writes the other fields
		if key, q := k.chain.Key(), entries.found; q.Indexes && strings.HasPrefix(key, q.Prefix) {
			entries.add(key, x.entryBytes(key, held), 0, k.dropped)
		}
	}
}

// addChildQuota adds a record with Each. q has the fields that all quotas have, which are valid.
func (in *nonKeyReader) addChildQuota(q PrefixQuota, m *trivetpb.SnapshotQuota) string {
	all, unswept := in.rest.limits.childQuotas, string(m.Unswept)
	switch {
	case !strings.HasSuffix(q.Prefix, "/"), len(unswept) > MaxKeyBytes, unswept != "" && !strings.HasPrefix(unswept, q.Prefix):
		return "a quota for each child is invalid"
	case len(all) > 0 && q.Prefix <= all[len(all)-1].Prefix:
		return "the quotas for each child are not sorted by prefix"
	}
	added := newChildQuota(q)
	added.checksum, added.unswept = m.Checksum, unswept
	in.rest.limits.childQuotas = append(all, added)
	in.childLoads = append(in.childLoads, childLoad{keys: newChildCount(q, in.keep), entries: newChildCount(q, in.keep)})
	return ""
}

func (in *nonKeyReader) addOverride(q PrefixQuota) string {
	all := in.rest.limits.childQuotas
	parent := all.parentOf(q.Prefix)
	if parent == nil || parent != all[len(all)-1] || q != (PrefixQuota{Prefix: q.Prefix, LimitBytes: q.LimitBytes}) {
		return "the quota of a child is invalid"
	}
	if last, _, _ := btrees.Of(parent.overrides.Map).Max(); q.Prefix <= last {
		return "the quotas of children are not sorted by prefix"
	}
	if all.overrideCount() == MaxQuotaOverrides {
		return "there are too many quotas of children"
	}
	parent.override(q.Prefix, q.LimitBytes)
	return ""
}

// verifyChildQuotas compares the records with the keys, and gives the quotas the usage that the reader keeps.
func (in *nonKeyReader) verifyChildQuotas() error {
	for i, q := range in.rest.limits.childQuotas {
		load := in.childLoads[i]
		found := load.keys.found.merge(load.entries.found)
		if found.UsedBytes != q.UsedBytes || found.checksum != q.checksum {
			return corruptf("the usage of the children of %q does not match their keys", q.Prefix)
		}
		if in.keep == keepAll {
			q.EvictableBytes, q.usage, q.heapBytes = found.EvictableBytes, found.usage, found.heapBytes
		}
	}
	return nil
}

// restoredChildQuotas returns the child quotas with the usage of the keys that a restore keeps.
func (in *nonKeyReader) restoredChildQuotas() (all childQuotas) {
	for i, q := range in.rest.limits.childQuotas {
		restored := in.childLoads[i].keys.restored.merge(in.childLoads[i].entries.restored)
		restored.overrides, restored.overridesSum = q.overrides, q.overridesSum
		restored.sweepAll()
		all = append(all, restored)
	}
	return all
}

// merge adds the usage of index entries to q, and returns q.
func (q *childQuota) merge(entries *childQuota) *childQuota {
	q.UsedBytes += entries.UsedBytes
	q.checksum += entries.checksum
	if q.usage.Map != nil {
		btrees.Of(entries.usage.Map).Scan(func(prefix string, u childUsage) bool {
			keys, hasKeys := q.usage.Get(prefix)
			q.heapBytes += cast.Bit(!hasKeys) * heapBytesOfChild(prefix)
			q.usage.Set(prefix, childUsage{prefix, keys.bytes + u.bytes, keys.evictable})
			return true
		})
	}
	return q
}
