package store

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"trivet/store/internal/keyindex"
	"trivet/trivetpb"
)

// A step of a build indexes at most this many live keys, or bytes beyond its first key. Both are part
// of the state machine.
const (
	buildStepKeys  = 1000
	buildStepBytes = 1 << 20
)

// findIndex returns the position of an index in a list that is sorted by name.
func findIndex(indexes []*index, name string) (int, bool) {
	return slices.BinarySearchFunc(indexes, name, func(x *index, name string) int { return strings.Compare(x.spec.Name, name) })
}

// createIndex adds an index and runs the first step of its build, so that an index on few keys is
// enforced at once. Expire commands run the other steps.
func (a *applier) createIndex(spec *trivetpb.IndexSpec, result *trivetpb.Result) *trivetpb.Problem {
	i, exists := findIndex(a.indexes, spec.Name)
	if exists && !proto.Equal(a.indexes[i].spec, spec) {
		return problemf(trivetpb.Code_INDEX_CONFLICT, "index %q exists with another definition: drop it, or choose another name", spec.Name)
	}
	if !exists {
		x := newIndex(proto.CloneOf(spec))
		all := slices.Insert(slices.Clone(a.indexes), i, x)
		if p := checkIndexCount(all); p != nil {
			return p
		}
		a.indexes = all
		a.buildStep(x)
	}
	result.Result = &trivetpb.Result_Index{Index: &trivetpb.IndexResult{Changed: !exists}}
	return nil
}

func (a *applier) dropIndex(name string, result *trivetpb.Result) {
	i, exists := findIndex(a.indexes, name)
	if exists {
		a.totals.indexBytes -= a.indexes[i].bytes
		a.indexes, a.frozenIndexes = slices.Delete(a.indexes, i, i+1), nil
	}
	result.Result = &trivetpb.Result_Index{Index: &trivetpb.IndexResult{Changed: exists}}
}

// building returns the index whose build continues next, or nil.
func (st *state) building() *index {
	for _, x := range st.indexes {
		if x.state == trivetpb.SnapshotIndex_BUILDING {
			return x
		}
	}
	return nil
}

// buildStep indexes the next keys after the cursor. It counts only live keys, because members differ
// in how many tombstones they still hold.
func (a *applier) buildStep(x *index) {
	x.frozen, a.frozenIndexes = nil, nil
	keys, bytes, done := 0, 0, true
	a.tree.Ascend(max(x.prefix, x.cursor+"\x00"), func(c *keyindex.Chain) bool {
		v := c.Newest()
		if !strings.HasPrefix(c.Key(), x.prefix) {
			return false
		}
		if !v.Live() {
			return true
		}
		if bytes += v.ValueLen(); keys == buildStepKeys || keys > 0 && bytes > buildStepBytes {
			done = false
			return false
		}
		keys++
		a.budget.charge(indexWork + documentWork(v.ValueLen(), 1, len(x.fields)))
		values := x.valuesOf(&a.document, a.document.Parse(v.Bytes()))
		before := a.charged(a.totals)
		a.setEntry(x, c, values)
		x.cursor, x.failure = c.Key(), x.violation(values)
		if quota := a.settings.Quota(); quota != 0 && a.charged(a.totals) > max(quota, before) {
			x.failure = trivetpb.Code_QUOTA_EXCEEDED
		}
		return x.failure == trivetpb.Code_OK
	})
	switch {
	case x.failure != trivetpb.Code_OK:
		a.totals.indexBytes -= x.bytes
		x.state, x.indexTotals, x.values = trivetpb.SnapshotIndex_FAILED, indexTotals{}, nil
		x.entries.Clear()
	case done:
		x.state, x.cursor = trivetpb.SnapshotIndex_READY, ""
	}
}

// checkIndexCount checks the limits on the number of indexes, in total and for any key.
func checkIndexCount(indexes []*index) *trivetpb.Problem {
	if len(indexes) > MaxIndexes {
		return problemf(trivetpb.Code_INDEX_CONFLICT, "the cluster already has the maximum of %d indexes", MaxIndexes)
	}
	for _, x := range indexes {
		covering := 0
		for _, other := range indexes {
			covering += int(bit(strings.HasPrefix(x.prefix, other.prefix)))
		}
		if covering > MaxIndexesPerKey {
			return problemf(trivetpb.Code_INDEX_CONFLICT, "keys with the prefix %q already have the maximum of %d indexes", x.prefix, MaxIndexesPerKey)
		}
	}
	return nil
}

func checkIndexName(name string) *trivetpb.Problem {
	if name == "" || len(name) > MaxIndexNameBytes || !onlySigns(keyBytes(name), nameSigns) || name[0] == '.' {
		return problemf(trivetpb.Code_BAD_REQUEST, "an index name must have 1 to %d letters, digits or %s, and not start with a dot", MaxIndexNameBytes, nameSigns)
	}
	return nil
}

func checkIndexSpec(spec *trivetpb.IndexSpec) *trivetpb.Problem {
	prefix := keyString(spec.Prefix)
	if len(prefix) == 0 || len(prefix) > MaxKeyBytes {
		return problemf(trivetpb.Code_BAD_REQUEST, "an index needs a key prefix of 1 to %d bytes", MaxKeyBytes)
	}
	for _, internal := range [...]string{poolPrefix, queuePrefix} { // the state machine's own writes must not fail
		if strings.HasPrefix(prefix, internal) || strings.HasPrefix(internal, prefix) {
			return problemf(trivetpb.Code_BAD_REQUEST, "the prefix %q overlaps %q, which cannot be indexed", prefix, internal)
		}
	}
	if len(spec.Fields) == 0 || len(spec.Fields) > MaxIndexFields {
		return problemf(trivetpb.Code_BAD_REQUEST, "an index must have 1 to %d fields", MaxIndexFields)
	}
	for _, f := range spec.Fields {
		if p := checkMember(f.Field); p != nil {
			return p
		}
		if f.FoldAscii && f.Type != trivetpb.IndexField_TEXT {
			return problemf(trivetpb.Code_BAD_REQUEST, "field %q: only text can be folded", f.Field)
		}
	}
	return checkIndexName(spec.Name)
}
