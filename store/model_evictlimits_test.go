package store

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/levels"
)

// limitModel predicts the victims under every kind of limit, from level 13 on.
type limitModel struct {
	modelOrder
	quota uint64
	// own has the quotas and overrides. each has the child quotas, with 0 for one of which only overrides are left.
	own, each map[string]uint64
	// countsEntries applies to all quotas of prefixes and children.
	countsEntries bool
	entryBytes    func(Item) uint64
}

type modelLimit struct {
	prefix  string
	bytes   uint64
	isChild bool
	match   func(key string) bool
	cost    func(Item) uint64
}

func (l modelLimit) used(state map[string]Item) (bytes uint64) {
	for _, i := range state {
		if l.match(i.Key) {
			bytes += l.cost(i)
		}
	}
	return bytes
}

func (m *limitModel) withEntries(i Item) uint64 { return sizeOfItem(i) + m.entryBytes(i) }

// parentOf returns the prefix of the child quota of which the prefix is a child, or "".
func (m *limitModel) parentOf(prefix string) string {
	for parent := range m.each {
		if name, ok := strings.CutPrefix(prefix, parent); ok && name != "" && strings.Index(name, "/") == len(name)-1 {
			return parent
		}
	}
	return ""
}

func (m *limitModel) dropUnusedParents() {
	for parent, bytes := range m.each {
		if bytes == 0 && !slices.ContainsFunc(sorted(m.own), func(p string) bool { return m.parentOf(p) == parent }) {
			delete(m.each, parent)
		}
	}
}

// prefixLimits returns the limits of prefixes and children, with the longest prefix first.
func (m *limitModel) prefixLimits(state map[string]Item) (all []modelLimit) {
	limits, cost := maps.Clone(m.own), sizeOfItem
	for key := range state {
		for end := range len(key) {
			if child := key[:end+1]; limits[child] == 0 && m.each[m.parentOf(child)] != 0 {
				limits[child] = m.each[m.parentOf(child)]
			}
		}
	}
	if m.countsEntries {
		cost = m.withEntries
	}
	for _, prefix := range sorted(limits) {
		all = append(all, modelLimit{prefix, limits[prefix], m.parentOf(prefix) != "", func(key string) bool { return strings.HasPrefix(key, prefix) }, cost})
	}
	slices.SortStableFunc(all, func(a, b modelLimit) int { return cmp.Compare(len(b.prefix), len(a.prefix)) })
	return all
}

func (m *limitModel) share() modelLimit {
	match := func(key string) bool {
		return !slices.ContainsFunc(sorted(m.own), func(prefix string) bool {
			return strings.HasPrefix(key, prefix) && (m.level >= levels.LRU || m.parentOf(prefix) == "")
		})
	}
	return modelLimit{bytes: m.quota / 4, match: match, cost: func(i Item) uint64 { return sizeOfItem(i) * cast.Bit(i.Evictable) }}
}

func (m *limitModel) store() modelLimit {
	return modelLimit{bytes: m.quota, match: anyKey, cost: m.withEntries}
}

// write evicts from after, and reports whether it then fits.
func (m *limitModel) write(before, after map[string]Item) bool {
	needed := func(l modelLimit) uint64 { return beyond(l.used(after), max(l.bytes, l.used(before))) }
	fit := func(l modelLimit) bool { n := needed(l); return m.evictCounting(after, l.match, l.cost, n) >= n }
	if m.level >= levels.LRU {
		return !slices.ContainsFunc(append(m.prefixLimits(after), m.share(), m.store()), func(l modelLimit) bool { return !fit(l) })
	}
	// Level 13 takes the last exceeded prefix quota in key order, unless an exceeded child is longer.
	for fits := fit(m.share()); fits; {
		var quota, child modelLimit
		for _, l := range m.prefixLimits(after) {
			switch {
			case needed(l) == 0:
			case l.isChild && child.prefix == "":
				child = l
			case !l.isChild && l.prefix > quota.prefix:
				quota = l
			}
		}
		switch {
		case len(child.prefix) > len(quota.prefix):
			fits = fit(child)
		case quota.prefix != "":
			fits = fit(quota)
		default:
			return fit(m.store())
		}
	}
	return false
}

// settle evicts what background work does from levels.LRU.
func (m *limitModel) settle(state map[string]Item) {
	for _, l := range append(m.prefixLimits(state), m.share(), m.store()) {
		m.evictCounting(state, l.match, l.cost, beyond(l.used(state), l.bytes))
	}
}

func indexOfLists(prefix string) *trivetpb.Command {
	c := indexOfN(prefix)
	c.GetIndexCreate().Fields[0].Each = true
	return c
}

// entryBytesIn returns a function that measures the index entries of an item in an otherwise empty store.
func entryBytesIn(t testing.TB, index *trivetpb.Command) func(Item) uint64 {
	known := map[[2]string]uint64{}
	return func(i Item) uint64 {
		id := [2]string{i.Key, string(i.Value)}
		if _, ok := known[id]; !ok {
			s := storeAt(t, Level)
			fine(t, s, 0, index, opCommand(putOp(i.Key, string(i.Value))))
			known[id] = s.Stats().Bytes - sizeOfItem(i)
		}
		return known[id]
	}
}

func TestEvictionMatchesTheModelUnderEveryKindOfLimit(t *testing.T) {
	keys := rapid.StringMatching(`(|a/|a/b/|a/b/c/|a/b/c/d/|a/bb/|b/x/|b/y/|c/)[0-3]`)
	prefixes := rapid.SampledFrom([]string{"a/", "a/b", "a/b/", "a/b/c/", "a/b/c/d/", "b/x/", "c/"})
	parents := rapid.SampledFrom([]string{"a/", "a/b/", "a/b/c/", "b/"})
	limits := rapid.SampledFrom([]uint64{0, 0, 700, 1500, 3000, 50_000})
	entryBytes := entryBytesIn(t, indexOfLists("a/"))
	rapid.Check(t, func(t *rapid.T) {
		s := New()
		m := &limitModel{own: map[string]uint64{}, each: map[string]uint64{}, countsEntries: rapid.Bool().Draw(t, "counts entries"), entryBytes: entryBytes}
		m.lastReads = map[string]uint64{}
		run := func(c *trivetpb.Command) *trivetpb.Problem {
			p := applyOne(t, s, c)
			requireSound(t, s, true)
			m.level, m.revision = s.Level(), s.Revision()
			return p
		}
		save := func() []byte {
			v, _ := s.View(0)
			defer v.Close()
			var file bytes.Buffer
			require.NoError(t, v.WriteSnapshot(&file))
			return file.Bytes()
		}
		configure := func(t *rapid.T) {
			m.quota = rapid.SampledFrom([]uint64{5000, 9000, 20_000}).Draw(t, "quota")
			run(settingsEntry(&trivetpb.Settings{Level: rapid.Uint64Range(levels.Reads, levels.LRU).Draw(t, "level"), QuotaBytes: m.quota}).Commands[0])
		}
		setQuota := func(t *rapid.T) {
			prefix, bytes := prefixes.Draw(t, "prefix"), limits.Draw(t, "limit")
			run(countingIndexes(quotaCommand(prefix, bytes), m.countsEntries))
			if m.own[prefix] = bytes; bytes == 0 {
				delete(m.own, prefix)
			}
			m.dropUnusedParents()
		}
		write := func(t *rapid.T) {
			before := liveItems(s)
			want := maps.Clone(before)
			var puts []*trivetpb.Op
			for _, key := range rapid.SliceOfNDistinct(keys, 1, 4, rapid.ID).Draw(t, "keys") {
				list := rapid.SampledFrom([]string{"", "1", "1,2,3,4,5,6"}).Draw(t, "list")
				op := putOp(key, fmt.Sprintf(`{"n":[%s],"text":%q}`, list, strings.Repeat("x", rapid.SampledFrom([]int{0, 150, 900}).Draw(t, "bytes"))))
				op.GetPut().Evictable = rapid.IntRange(0, 4).Draw(t, "mark") < 4
				puts, want[key] = append(puts, op), Item{Key: key, Value: op.GetPut().Value, ModRevision: m.revision + 1, Evictable: op.GetPut().Evictable}
			}
			if fits, p := m.write(before, want), run(opCommand(txnOp(puts...))); fits {
				require.Nil(t, p)
				require.Equal(t, sorted(want), sorted(liveItems(s)))
			} else {
				require.Equal(t, trivetpb.Code_QUOTA_EXCEEDED, p.GetCode())
				require.Equal(t, before, liveItems(s))
			}
		}
		configure(t)
		require.Nil(t, run(indexOfLists("a/")))
		for range rapid.IntRange(0, 3).Draw(t, "quotas") {
			setQuota(t)
		}
		t.Repeat(map[string]func(*rapid.T){
			"write": write, "write2": write, "write3": write, "write4": write, "write5": write, "write6": write,
			"configure": configure, "quota": setQuota, "quota2": setQuota,
			"each": func(t *rapid.T) {
				parent, bytes := parents.Draw(t, "parent"), limits.Draw(t, "limit")
				run(countingIndexes(eachCommand(parent, bytes), m.countsEntries))
				if _, exists := m.each[parent]; exists || bytes != 0 {
					m.each[parent] = bytes
				}
				m.dropUnusedParents()
			},
			"report": func(t *rapid.T) {
				read := rapid.SliceOfN(rapid.SampledFrom(append(sorted(liveItems(s)), "none")), 1, 4).Draw(t, "keys")
				require.Nil(t, run(readReport(read...)))
				for _, key := range read {
					m.lastReads[key] = m.revision
				}
			},
			"settle": func(t *rapid.T) {
				want := liveItems(s)
				m.settle(want)
				for steps := 0; s.state.hasSteps(); steps++ {
					require.Less(t, steps, 100)
					run(expire())
				}
				if m.level >= levels.LRU { // level 13 sweeps children in an order that depends on a hash
					require.Equal(t, sorted(want), sorted(liveItems(s)))
				}
			},
			"reload": func(t *rapid.T) {
				before := s.Stats()
				require.NoError(t, s.Restore(bytes.NewReader(save())))
				require.Equal(t, before, s.Stats())
				requireSound(t, s, true)
			},
			"restore": func(t *rapid.T) {
				for _, c := range uploadAll(1, save(), 1<<20) {
					require.Nil(t, run(c))
				}
			},
		})
	})
}
