package store

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/indextree"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/levels"
	"trivet/store/internal/pools"
	"trivet/store/internal/validate"
)

// The first step of a build indexes at most buildStepKeys live keys and, unless its first key alone is larger,
// buildStepBytes of values. Below levels.Meter, later steps have the same limits. Both constants are part of the
// state machine.
const (
	buildStepKeys  = 1000
	buildStepBytes = 1 << 20
)

// findIndex returns the position of an index in a list that is sorted by name.
func findIndex(indexes []*index, name string) (int, bool) {
	return slices.BinarySearchFunc(indexes, name, func(x *index, name string) int { return strings.Compare(x.spec.Name, name) })
}

// createIndex adds an index, or replaces a failed one, and runs the first step of its build, so that an index
// on few keys is enforced at once. Expire commands run the other steps, and also the first if stale documents
// remain under the index's prefix.
func (a *applier) createIndex(spec *trivetpb.IndexSpec, result *trivetpb.Result) *trivetpb.Problem {
	i, exists := findIndex(a.indexes.all, spec.Name)
	a.indexes.frozen = nil
	x, all, changed := newIndex(proto.CloneOf(spec)), slices.Clone(a.indexes.all), true
	switch {
	case !exists, a.indexes.all[i].state == trivetpb.SnapshotIndex_FAILED && a.Settings.Level >= levels.StrictBuilds:
		all = slices.Replace(all, i, i+int(cast.Bit(exists)), x)
		if p := checkIndexCount(all); p != nil {
			return p
		}
	case !a.indexes.all[i].equal(x.indexDefinition):
		return trivetpb.Problemf(trivetpb.Code_INDEX_CONFLICT, "index %q exists with another definition: create the new one under another name, and move the queries to it", spec.Name)
	case a.indexes.all[i].state == trivetpb.SnapshotIndex_FAILED && a.Settings.Level >= levels.IndexOptions:
		all[i] = x
	default:
		changed = false
	}
	if changed && !a.sweepForSmallIndex(x.prefix) {
		return trivetpb.NewDeferral()
	}
	a.indexes.all = all
	if _, stale := firstStale(a.indexes.stale.Map, x.prefix); changed && !stale {
		a.buildStep(x, afterKeys(buildStepKeys))
	}
	result.Result = &trivetpb.Result_Index{Index: &trivetpb.IndexResult{Changed: changed}}
	return nil
}

const indexOptionsFeature = "index fields with default or each"

// usesIndexOptions reports whether the command needs levels.IndexOptions.
func usesIndexOptions(c *trivetpb.Command) bool {
	return slices.ContainsFunc(c.GetIndexCreate().GetFields(), hasOptions) || c.GetExpire().GetBuildKeys() != 0
}

func (a *applier) dropIndex(name string, result *trivetpb.Result) {
	i, exists := findIndex(a.indexes.all, name)
	if exists {
		a.uncharge(a.indexes.all[i])
		a.indexes.all, a.indexes.frozen = slices.Delete(a.indexes.all, i, i+1), nil
	}
	result.Result = &trivetpb.Result_Index{Index: &trivetpb.IndexResult{Changed: exists}}
}

// Building reports whether an index is being built.
func (s *Store) Building() bool {
	s.mu.rLockNow()
	defer s.mu.RUnlock()
	return s.state.indexes.building() != nil
}

// building returns the first index that is being built, or nil.
func (room *indexRoom) building() *index {
	for _, x := range room.all {
		if x.building() {
			return x
		}
	}
	return nil
}

// stepEnd reports whether a build step must end before its next key. keys counts the keys that the step has
// indexed, and bytes their values plus that of the next key.
type stepEnd func(keys, bytes int) bool

func afterKeys(limit int) stepEnd {
	return func(keys, bytes int) bool {
		return keys >= limit || keys > 0 && bytes > limit*buildStepBytes/buildStepKeys
	}
}

// appendBuildSteps appends a background step for each index that is being built.
func (a *applier) appendBuildSteps(steps []step) []step {
	for _, x := range a.indexes.all {
		if x.building() {
			steps = append(steps, func(until uint64) { a.buildUntil(x, until) })
		}
	}
	return steps
}

// buildUntil is the background step of a build.
func (a *applier) buildUntil(x *index, work uint64) {
	if a.removeStaleUnder(x.prefix, work) {
		a.buildStep(x, func(int, int) bool { return a.budget.work >= work })
	}
}

// buildStep indexes the next keys after the cursor. It counts only live keys, because members differ
// in how many tombstones they still hold. A key with several entries counts once for each.
func (a *applier) buildStep(x *index, ends stepEnd) {
	x.frozen, a.indexes.frozen = nil, nil
	keys, bytes, done := 0, 0, true
	a.keys.ascend(max(x.prefix, x.cursor+"\x00"), func(c *keyindex.Chain) bool {
		v := c.Newest()
		if !strings.HasPrefix(c.Key(), x.prefix) {
			return false
		}
		if !v.Live() {
			return true
		}
		if bytes += v.ValueLen(); ends(keys, bytes) {
			done = false
			return false
		}
		source, before := a.newSource(v), a.unevictable()
		held := source.compute(x)
		entries := max(1, x.countEntries(held.values))
		keys += int(entries)
		a.budget.charge(indexWork * entries)
		maybeDuplicate := a.setEntries(x, c, indexed{}, held)
		quota := a.quota(a.totals)
		full := quota != 0 && a.unevictable() > max(quota, before) || a.entriesExceed(c.Key()) && x.countEntries(held.values) > 0
		if full && (a.indexes.hasStale() || a.expiryMayFreeSpace()) { // removing stale or overdue documents may free enough space, so retry this key later
			a.setEntries(x, c, held, indexed{})
			done = false
			return false
		}
		if x.cursor, x.failure = c.Key(), x.violation(held, maybeDuplicate); full {
			x.failure = trivetpb.Code_QUOTA_EXCEEDED
		} else if (x.spec.Strict || x.spec.Unique) && a.Settings.Level >= levels.StrictBuilds && x.isEncodedTwice(v.Bytes()) {
			x.failure = trivetpb.Code_NOT_INDEXABLE
		}
		return x.failure == trivetpb.Code_OK
	})
	switch {
	case x.failure != trivetpb.Code_OK:
		a.uncharge(x)
		x.state, x.indexTotals, x.cached = trivetpb.SnapshotIndex_FAILED, indexTotals{}, nil
		x.entries = indextree.New()
	case done:
		x.state, x.cursor = trivetpb.SnapshotIndex_READY, ""
	}
}

// checkIndexCount checks the limits on the number of indexes, in total and for any key.
func checkIndexCount(indexes []*index) *trivetpb.Problem {
	if len(indexes) > MaxIndexes {
		return trivetpb.Problemf(trivetpb.Code_INDEX_CONFLICT, "the cluster already has the maximum of %d indexes", MaxIndexes)
	}
	for _, x := range indexes {
		covering := 0
		for _, other := range indexes {
			covering += int(cast.Bit(strings.HasPrefix(x.prefix, other.prefix)))
		}
		if covering > maxIndexesPerKey {
			return trivetpb.Problemf(trivetpb.Code_INDEX_CONFLICT, "keys with the prefix %q already have the maximum of %d indexes", x.prefix, maxIndexesPerKey)
		}
	}
	return nil
}

func checkIndexName(name string) *trivetpb.Problem {
	if name == "" || len(name) > maxIndexNameBytes || !validate.OnlyAlnumOr(cast.Bytes(name), validate.NamePunctuation) || name[0] == '.' {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "an index name must have 1 to %d letters, digits or %s, and not start with a dot", maxIndexNameBytes, validate.NamePunctuation)
	}
	return nil
}

const manyFieldsFeature = "indexes with more than four fields"

// hasManyFields reports whether an index needs levels.SixFields.
func hasManyFields(spec *trivetpb.IndexSpec) bool { return len(spec.GetFields()) > fewIndexFields }

func checkIndexSpec(spec *trivetpb.IndexSpec) *trivetpb.Problem {
	prefix := cast.String(spec.Prefix)
	if len(prefix) == 0 || len(prefix) > MaxKeyBytes {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "an index needs a key prefix of 1 to %d bytes", MaxKeyBytes)
	}
	for _, internal := range [...]string{pools.Prefix, queuePrefix} { // the state machine's own writes must not fail
		if strings.HasPrefix(prefix, internal) || strings.HasPrefix(internal, prefix) {
			return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the prefix %q overlaps %q, which cannot be indexed", prefix, internal)
		}
	}
	if len(spec.Fields) == 0 || len(spec.Fields) > maxIndexFields {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "an index must have 1 to %d fields", maxIndexFields)
	}
	for i, f := range spec.Fields {
		if p := checkMember(f.Field); p != nil {
			return p
		}
		if f.FoldAscii && f.Type != trivetpb.IndexField_TEXT {
			return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "field %q: only text can be folded", f.Field)
		}
		if len(f.Default) > maxIndexedBytes {
			return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "field %q: the default exceeds %d bytes", f.Field, maxIndexedBytes)
		}
		if _, ok := encodeValue(f, cast.Bytes(f.Default)); !ok && f.Default != "" {
			return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "field %q: the default must be %s", f.Field, fieldTypes[f.Type])
		}
		if f.Each && slices.ContainsFunc(spec.Fields[:i], (*trivetpb.IndexField).GetEach) {
			return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, `field %q: only one field of an index can have "each"`, f.Field)
		}
	}
	return checkIndexName(spec.Name)
}

// mayCreateIndex rejects the name of an existing index that the caller may not manage. It also limits the
// caller to half of the index slots that are not taken by indexes of others.
func (a *applier) mayCreateIndex(name string) *trivetpb.Problem {
	if x := a.indexes.find(name); x != nil {
		return a.Caller.Index(x.spec)
	}
	own, free := 0, MaxIndexes-len(a.indexes.all)
	for _, x := range a.indexes.all {
		if a.Caller.Index(x.spec) == nil {
			own++
		}
	}
	if own >= free {
		return trivetpb.Problemf(trivetpb.Code_INDEX_CONFLICT,
			"the token manages %d indexes, and the cluster has room for only %d more: drop an unused index, or ask an admin", own, free)
	}
	return nil
}
