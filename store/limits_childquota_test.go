package store

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

func eachCommand(prefix string, limit uint64) *trivetpb.Command {
	c := quotaCommand(prefix, limit)
	c.GetQuotaSet().Each = true
	return c
}

func countingIndexes(c *trivetpb.Command, indexes bool) *trivetpb.Command {
	c.GetQuotaSet().Indexes = &indexes
	return c
}

func applyOne(t require.TestingT, s *Store, c *trivetpb.Command) *trivetpb.Problem {
	results, err := s.Apply(s.Index()+1, &trivetpb.Entry{Commands: []*trivetpb.Command{c}})
	require.NoError(t, err)
	return results[0].Problem
}

// requireChildQuotasSound recomputes the usage of every child, and checks that no excess is forgotten.
func requireChildQuotasSound(t require.TestingT, st *state) {
	for _, q := range st.limits.childQuotas {
		want := newChildQuota(PrefixQuota{Prefix: q.Prefix})
		add := func(key string, v *keyindex.Version, bytes, evictable uint64) {
			for _, x := range st.indexes.all {
				if source := (indexSource{version: v, document: new(jsondoc.Document)}); q.Indexes && x.covers(key) {
					bytes += x.entryBytes(key, source.compute(x))
				}
			}
			if q.counts(key) {
				want.add(key, bytes, evictable)
			}
		}
		st.keys.tree.Scan(func(c *keyindex.Chain) bool {
			if v := c.Newest(); v.Live() {
				add(c.Key(), v, itemBytes(c.Key(), v), evictableBytes(c.Key(), v))
			}
			return true
		})
		for _, d := range btrees.Of(st.indexes.stale.Map).Values() {
			add(d.chain.Key(), d.version, 0, 0)
		}
		require.Equal(t, btrees.Of(want.usage.Map).Values(), btrees.Of(q.usage.Map).Values())
		require.Equal(t, []uint64{want.UsedBytes, want.EvictableBytes, want.checksum, want.heapBytes}, []uint64{q.UsedBytes, q.EvictableBytes, q.checksum, q.heapBytes})
		for _, prefix := range btrees.Of(q.usage.Map).Keys() {
			require.False(t, q.child(prefix).hasExcess() && (q.unswept == "" || prefix < q.unswept), "the excess of %q", prefix)
		}
	}
}

// The model is a second store that has an ordinary quota on each child.
func TestAChildQuotaActsAsAQuotaOnEveryChild(t *testing.T) {
	children := []string{"t/a/", "t/b/", "t/c/"}
	rapid.Check(t, func(t *rapid.T) {
		s, model, indexes := New(), New(), rapid.Bool().Draw(t, "indexes")
		s.eagerWork = rapid.SampledFrom([]uint64{1, defaultEagerWork}).Draw(t, "eager")
		model.eagerWork = s.eagerWork
		each, own := uint64(0), map[string]uint64{}
		settle := func(s *Store) {
			for steps := 0; s.state.hasSteps(); steps++ {
				require.Less(t, steps, 1000)
				applyOne(t, s, expireWith(40))
				requireSound(t, s, true)
			}
		}
		save := func() []byte {
			v, _ := s.View(0)
			defer v.Close()
			var file bytes.Buffer
			require.NoError(t, v.WriteSnapshot(&file))
			return file.Bytes()
		}
		both := func(c *trivetpb.Command) {
			require.Equal(t, applyOne(t, model, c).String(), applyOne(t, s, c).String())
		}
		both(settingsEntry(&trivetpb.Settings{Level: Level}).Commands[0])
		limits := rapid.SampledFrom([]uint64{0, 400, 900, 5000})
		set := func(c *trivetpb.Command, existed bool) {
			p := applyOne(t, s, countingIndexes(c, indexes))
			require.Equal(t, existed || c.GetQuotaSet().LimitBytes != 0, p == nil, p)
			for _, child := range children {
				limit, ok := own[child]
				if !ok {
					limit = each
				}
				applyOne(t, model, countingIndexes(quotaCommand(child, limit), indexes))
			}
		}
		keys := rapid.StringMatching(`(t/|t/a/|t/a/x/|t/b/|t/c/|u/a/)[0-3]`)
		write := func(t *rapid.T) {
			var ops []*trivetpb.Op
			for _, key := range rapid.SliceOfNDistinct(keys, 1, 4, rapid.ID).Draw(t, "keys") {
				op := putOp(key, fmt.Sprintf(`{"n":1,"text":%q}`, strings.Repeat("x", rapid.SampledFrom([]int{0, 30, 90}).Draw(t, "bytes"))))
				if op.GetPut().Evictable = rapid.Bool().Draw(t, "mark"); rapid.IntRange(0, 4).Draw(t, "delete") == 0 {
					op = deleteOp(key)
				}
				ops = append(ops, op)
			}
			c := opCommand(txnOp(ops...))
			require.Equal(t, applyOne(t, model, c).GetCode(), applyOne(t, s, c).GetCode()) // either may name any full child
		}
		t.Repeat(map[string]func(*rapid.T){
			"write": write, "write2": write, "write3": write, "write4": write,
			"each": func(t *rapid.T) {
				existed := each != 0
				each = limits.Draw(t, "limit")
				set(eachCommand("t/", each), existed)
			},
			"own": func(t *rapid.T) {
				child, limit := rapid.SampledFrom(children).Draw(t, "child"), limits.Draw(t, "limit")
				_, existed := own[child]
				if own[child] = limit; limit == 0 {
					delete(own, child)
				}
				set(quotaCommand(child, limit), existed)
			},
			"delete a child": func(t *rapid.T) {
				both(opCommand(&trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Range: PrefixRange([]byte(rapid.SampledFrom(children).Draw(t, "child")))}}}))
			},
			"index": func(t *rapid.T) {
				if len(s.state.indexes.all) > 0 {
					both(&trivetpb.Command{Command: &trivetpb.Command_IndexDrop{IndexDrop: &trivetpb.IndexDrop{Name: "n"}}})
				} else if each == 0 && len(own) == 0 { // only an ordinary quota can fail a build
					both(indexOfN("t/"))
				}
			},
			"": func(t *rapid.T) {
				requireSound(t, s, true)
				if rapid.IntRange(0, 9).Draw(t, "reload") == 9 {
					file, stats := save(), s.Stats()
					require.NoError(t, verifyBackup(bytes.NewReader(file), Level))
					restored, err := readBackup(bytes.NewReader(file), 0, Level, 0)
					require.NoError(t, err)
					requireChildQuotasSound(t, restored)
					require.Equal(t, []int{s.state.limits.childQuotas.overrideCount(), len(s.state.limits.childQuotas)}, []int{restored.limits.childQuotas.overrideCount(), len(restored.limits.childQuotas)})
					require.NoError(t, s.Restore(bytes.NewReader(file)))
					require.Equal(t, stats, s.Stats())
				}
				// Background work evicts in other steps than the model's, so the model follows it. All keys are of one
				// size class, so the differing revisions do not change later victims.
				excess := model.state.hasExcess()
				settle(s)
				if excess {
					items := liveItems(model)
					byAge := sorted(items)
					slices.SortStableFunc(byAge, func(a, b string) int { return cmp.Compare(items[a].ModRevision, items[b].ModRevision) })
					for _, key := range byAge {
						if _, ok := liveItems(s)[key]; !ok {
							child := key[:min(4, len(key))]
							i, _ := model.state.limits.quotas.find(child)
							require.True(t, model.state.limits.quotas[i].hasExcess(), "%q was evicted without need", key)
							applyOne(t, model, opCommand(deleteOp(key)))
						}
					}
					require.False(t, model.state.hasExcess() && model.state.indexes.stale.Len() == 0)
				}
				settle(model)
				require.Equal(t, sorted(liveItems(model)), sorted(liveItems(s)))
				got, _ := s.View(0)
				defer got.Close()
				want, _ := model.View(0)
				defer want.Close()
				for _, child := range children {
					a, _ := want.QuotaOf(child)
					b, _ := got.QuotaOf(child)
					require.Equal(t, a, b)
				}
			},
		})
	})
}

func indexOfN(prefix string) *trivetpb.Command {
	spec := &trivetpb.IndexSpec{Name: "n", Prefix: []byte(prefix), Fields: []*trivetpb.IndexField{{Field: "/n", Type: trivetpb.IndexField_DECIMAL}}}
	return &trivetpb.Command{Command: &trivetpb.Command_IndexCreate{IndexCreate: spec}}
}

func TestAFullChildAffectsNoOther(t *testing.T) {
	s := storeWithQuota(t, 0)
	try := func(c *trivetpb.Command) *trivetpb.Problem { defer requireSound(t, s, true); return applyOne(t, s, c) }
	require.Nil(t, try(countingIndexes(eachCommand("t/", 150), true)))
	require.Nil(t, try(opCommand(putOp("t/a/1", `{"n":1}`))))
	require.Contains(t, try(opCommand(putOp("t/a/2", `{"n":2}`))).GetDetail(), `the prefix "t/a/" would hold 280 bytes, and its quota is 150`)
	require.Nil(t, try(opCommand(marked(putOp("t/b/1", `{"n":1}`)))))
	require.Nil(t, try(indexOfN("t/")))
	require.Equal(t, trivetpb.SnapshotIndex_READY, s.state.indexes.all[0].state, "a full child does not fail the build")
	settleEvictions(t, s)
	require.Equal(t, []string{"t/a/1"}, sorted(liveItems(s)))
	info := view(t, s, 0).ChildQuotas()[0]
	require.Equal(t, []uint64{1, 1}, []uint64{info.Children, info.NearLimit})
	require.Contains(t, try(countingIndexes(quotaCommand("t/a/", 1000), false)).GetDetail(), "must both count index entries")

	require.Nil(t, try(eachCommand("queues/", 500)))
	require.Nil(t, try(opCommand(enqueueOp("q", "job", 0))))
	require.Nil(t, try(eachCommand("queues/", 1)))
	require.NotNil(t, try(opCommand(enqueueOp("q", "job", 0))))
	for _, action := range []trivetpb.JobOp_Action{trivetpb.JobOp_NACK, trivetpb.JobOp_ACK} {
		j := receiveJobs(t, s, 1, 0).Jobs[0]
		require.Nil(t, try(opCommand(jobOp(action, "q", string(j.Id), string(j.Receipt)))))
	}
}

func TestADefaultForEachChildDoesNotLiftTheShare(t *testing.T) {
	const quota = 8000
	for _, format := range []string{"t/%02d", "t/%02d/k"} { // in no child, and in many
		s := storeWithQuota(t, quota)
		flood := func() uint64 {
			for i := range 30 {
				require.Nil(t, do(t, s, marked(sizedPut(fmt.Sprintf(format, i), 200))).Problem)
			}
			requireSound(t, s, true)
			return s.Stats().Bytes
		}
		require.Nil(t, applyOne(t, s, eachCommand("t/", 400)))
		require.EqualValues(t, quota/evictableShare, flood(), format)
		require.Nil(t, applyQuota(t, s, "t/", 5000))
		require.EqualValues(t, 5000, flood(), format)
	}
}

func TestSkippedPiecesOfASnapshotCountTowardTheirChildren(t *testing.T) {
	s := storeAt(t, Level)
	apply(t, s, settingsEntry(&trivetpb.Settings{HistoryRevisions: 1, Level: Level}))
	fine(t, s, 0, indexOfN("t/"))
	for i := range 200 {
		do(t, s, putOp(fmt.Sprintf("t/%02d/%d", i/10, i%10), `{"n":1}`))
	}
	var file []byte
	var layout *SnapshotLayout
	skipped := 0
	for _, indexes := range []bool{true, true, false, false} {
		fine(t, s, 0, countingIndexes(eachCommand("t/", 1<<20), indexes))
		v, known := view(t, s, 0), s.snapshots.verified.Load()
		var next bytes.Buffer
		require.NoError(t, s.WriteVerified(&next, func(w io.Writer) (err error) {
			layout, err = v.writePieces(w, layout, bytes.NewReader(file), 500)
			return err
		}))
		file = next.Bytes()
		for id, piece := range *s.snapshots.verified.Load() {
			skipped += int(cast.Bit(known != nil && (*known)[id] == piece))
		}
	}
	require.Positive(t, skipped)
}

func TestOnlyWritesUnderAChildQuotaAreChargedForIt(t *testing.T) {
	s := storeWithQuota(t, 0)
	work := func(key string) uint64 {
		do(t, s, putOp(key, ""))
		return s.Work()
	}
	plain := work("u/a/1")
	require.Nil(t, applyOne(t, s, eachCommand("t/", 1000)))
	require.Equal(t, []uint64{plain, plain + childWork}, []uint64{work("u/a/2"), work("t/a/1")})
}

func TestReadsProtectTheKeysOfAFullChild(t *testing.T) {
	s := storeWithQuota(t, 0)
	require.Nil(t, applyOne(t, s, eachCommand("t/", 400)))
	do(t, s, marked(sizedPut("t/a/1", 200)))
	do(t, s, marked(sizedPut("t/a/2", 200)))
	do(t, s, putOp("later", ""))
	require.Nil(t, s.NextReadReport())
	s.Get([]byte("t/a/1"))
	require.Nil(t, applyOne(t, s, s.NextReadReport()))
	do(t, s, sizedPut("t/a/3", 200))
	require.Equal(t, []string{"later", "t/a/1", "t/a/3"}, sorted(liveItems(s)))
}

func TestAFullStoreNamesTheUsageCommand(t *testing.T) {
	require.Contains(t, applyOne(t, storeWithQuota(t, 100), opCommand(putOp("a", ""))).GetDetail(), "trivet usage")
}

func TestChildQuotasAreBoundedAndNeedTheirLevel(t *testing.T) {
	require.Contains(t, applyOne(t, storeAt(t, levels.ChildQuotas-1), eachCommand("t/", 1)).GetDetail(), childQuotasFeature)
	s := storeWithQuota(t, 0)
	require.Contains(t, applyOne(t, s, eachCommand("t", 1)).GetDetail(), "ends with a slash")
	hashes := map[uint64]bool{}
	for i := range MaxPrefixQuotas {
		require.Nil(t, applyOne(t, s, eachCommand(fmt.Sprint(i, "/"), 1)))
		hashes[s.Stats().Hash] = true
	}
	require.Contains(t, applyOne(t, s, eachCommand("t/", 1)).GetDetail(), "maximum of 64")
	require.Contains(t, applyQuota(t, s, "t/", 1).GetDetail(), "maximum of 64")
	for i := range MaxQuotaOverrides {
		s.state.limits.childQuotas[0].override(fmt.Sprintf("0/%06d/", i), 1)
	}
	hashes[s.Stats().Hash] = true
	require.Contains(t, applyQuota(t, s, "1/a/", 1).GetDetail(), "at most 100000")
	require.Nil(t, applyQuota(t, s, "0/000000/", 2))
	hashes[s.Stats().Hash] = true
	require.Len(t, hashes, MaxPrefixQuotas+2)
}

func TestChildrenAreCountedAndSweptInBoundedSteps(t *testing.T) {
	const children, step = 3000, 5000
	s := storeWithQuota(t, 0)
	var ops []*trivetpb.Op
	for i := range 2 * children {
		ops = append(ops, marked(sizedPut(fmt.Sprintf("t/%04d/%d", i/2, i%2), 200)))
	}
	apply(t, s, entryOf(0, ops...))
	for _, limit := range []uint64{400, 200} {
		require.Nil(t, applyOne(t, s, eachCommand("t/", limit)))
		require.Less(t, s.Work(), uint64(2*firstCountWork))
		require.True(t, s.state.hasSteps())
		for i := 0; s.state.hasSteps(); i++ {
			applyOne(t, s, expireWith(step))
			require.Less(t, s.Work(), uint64(2*step))
			if stats := s.Stats(); i == 1 {
				require.NoError(t, s.Restore(snapshotOf(t, s)))
				require.Equal(t, stats, s.Stats())
			}
		}
		requireSound(t, s, false)
		require.Equal(t, children*limit, s.Stats().Bytes)
	}

	s.state.limits.childQuotas[0].add("t/0000/", 1, 0)
	s.state.limits.childQuotas[0].add("t/0001/", ledger.Never, 0) // subtracts 1, so that the total is right
	require.ErrorIs(t, New().Restore(snapshotOf(t, s)), ErrSnapshotCorrupt)
}
