package store

import (
	"slices"
	"strings"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/levels"
	"trivet/store/internal/statehash"
	"trivet/store/internal/validate"
)

// writeQuotas writes the quotas. They precede the keys, so that a reader can verify them in one pass.
func (v *View) writeQuotas(out *recordWriter) {
	for _, q := range v.rest.quotas {
		out.write(quotaRecord(q.record()))
	}
}

func (q *PrefixQuota) record() *trivetpb.SnapshotQuota {
	return &trivetpb.SnapshotQuota{Prefix: cast.Bytes(q.Prefix), LimitBytes: q.LimitBytes, UsedBytes: q.UsedBytes, Uncounted: cast.Bytes(q.uncounted), Indexes: q.Indexes}
}

func quotaRecord(m *trivetpb.SnapshotQuota) *trivetpb.SnapshotRecord {
	return &trivetpb.SnapshotRecord{Record: &trivetpb.SnapshotRecord_Quota{Quota: m}}
}

func (in *nonKeyReader) addQuota(m *trivetpb.SnapshotQuota) string {
	in.backlog.worker.Wait() // a corrupt file may have a quota among the keys
	st := in.rest
	if m == nil || validate.AnyUnknown(m.ProtoReflect()) || st.Settings.Level < levels.PrefixQuotas || m.Indexes && st.Settings.Level < levels.Meter ||
		(m.Each || m.Override) && st.Settings.Level < levels.ChildQuotas || !m.Each && (m.Checksum != 0 || len(m.Unswept) > 0) {
		return "a quota has an unknown field"
	}
	q := PrefixQuota{string(m.Prefix), m.LimitBytes, m.UsedBytes, 0, m.Indexes, string(m.Uncounted)}
	switch n := len(st.limits.quotas); {
	case checkQuotaPrefix(m.Prefix) != nil, q.LimitBytes == 0 && !m.Each, m.Each && m.Override, len(q.uncounted) > MaxKeyBytes, q.Counting() && !strings.HasPrefix(q.uncounted, q.Prefix):
		return "a quota is invalid"
	case m.Override:
		return in.addOverride(q)
	case n+len(st.limits.childQuotas) == MaxPrefixQuotas:
		return "there are too many quotas"
	case m.Each:
		return in.addChildQuota(q, m)
	case len(st.limits.childQuotas) > 0, n > 0 && q.Prefix <= st.limits.quotas[n-1].Prefix:
		return "the quotas are not sorted by prefix"
	}
	st.limits.quotas = append(st.limits.quotas, q)
	in.foundQuotas = append(in.foundQuotas, PrefixQuota{Prefix: q.Prefix, LimitBytes: q.LimitBytes, Indexes: q.Indexes, uncounted: q.uncounted})
	in.restoredQuotas = append(in.restoredQuotas, PrefixQuota{Prefix: q.Prefix, LimitBytes: q.LimitBytes, Indexes: q.Indexes})
	return ""
}

// verifyQuotas compares the quotas' records with the keys and index entries of the whole file.
func (in *nonKeyReader) verifyQuotas() error {
	for i, q := range in.foundQuotas {
		in.rest.limits.quotas[i].EvictableBytes = q.EvictableBytes // not stored
	}
	if !slices.Equal(in.foundQuotas, in.rest.limits.quotas) {
		return corruptf("the usage of a prefix does not match its keys")
	}
	return in.verifyChildQuotas()
}

// restoreQuotas gives st the file's quotas, with the usage of the keys that a restore keeps.
func (in *nonKeyReader) restoreQuotas(st *state) {
	st.limits.quotas, st.limits.childQuotas = in.restoredQuotas, in.restoredChildQuotas()
	st.limits.groupLoaded()
}

// mixQuotas hashes a context together with what decides which keys the quotas count.
func (in *nonKeyReader) mixQuotas(context uint64) uint64 {
	for _, q := range in.foundQuotas {
		context = statehash.Mix(0, context, statehash.OfText(q.Prefix), cast.Bit(q.Indexes), statehash.OfText(q.uncounted))
	}
	for _, q := range in.rest.limits.childQuotas {
		context = statehash.Mix(statehash.ChildQuota, context, statehash.OfText(q.Prefix), cast.Bit(q.Indexes), statehash.OfText(q.uncounted))
	}
	return context
}
