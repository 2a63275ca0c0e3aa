package store

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/levels"
)

// In these tests, keys are written at beforeOutage, and are overdue at afterOutage.
var beforeOutage, afterOutage = exactly(1000), exactly(100_000)

// sessionOf returns a document of the index "owners" that expires during the outage, by a TTL or at a date.
func sessionOf(key string, owner int, dated bool) *trivetpb.Command {
	op := putOp(key, fmt.Sprintf(`{"owner":%d}`, owner))
	if dated {
		op.GetPut().ExpiresAtMs = 61_000
	} else {
		op.GetPut().TtlMs = 60_000
	}
	return realCommand(op)
}

// addSessions writes n keys under a/, whose owners count from 1.
func addSessions(t testing.TB, s *Store, n int) {
	for from := 0; from < n; from += 1000 {
		var commands []*trivetpb.Command
		for i := from; i < min(from+1000, n); i++ {
			commands = append(commands, sessionOf(fmt.Sprintf("a/%07d", i), 1+i, i%2 == 0))
		}
		require.Nil(t, atWall(t, s, 0, beforeOutage, commands...)[len(commands)-1].Problem)
	}
}

// retried proposes a command again while it is deferred, as a member does. It returns the last result, and the number
// of entries.
func retried(t *testing.T, s *Store, now WallTime, c *trivetpb.Command) (*trivetpb.Result, int) {
	for entries := 1; ; entries++ {
		require.Less(t, entries, 10_000, "the command is deferred for ever")
		if r := atWall(t, s, 0, now, c)[0]; !r.Problem.IsDeferral() {
			return r, entries
		}
	}
}

func setStoreQuota(t *testing.T, s *Store, level, bytes uint64) {
	apply(t, s, settingsEntry(&trivetpb.Settings{Level: level, QuotaBytes: bytes}))
}

func TestNoRequestWaitsForABacklogOfKeysThatItDoesNotNeed(t *testing.T) {
	backlog := longtest.Size(30_000, 1_000_000)
	s := storeAt(t, levels.Backlog)
	apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{
		createIndex(decimalIndex("owners", false, "/owner")), quotaCommand("logins/acme/", 20<<10), eachCommand("tenants/", 20<<10),
	}})
	addSessions(t, s, backlog)
	large := strings.Repeat("x", 1000)
	for _, prefix := range []string{"logins/acme/", "tenants/acme/"} {
		for i := 0; atWall(t, s, 0, beforeOutage, opCommand(datedPut(fmt.Sprint(prefix, i), large, 62_000)))[0].Problem == nil; i++ {
		}
	}
	atWall(t, s, 0, beforeOutage, opCommand(putOp("a/ann", `{"owner":0}`)), opCommand(putOp("a/", "{}")), opCommand(putOp("a/0", "{}")))
	query, p := view(t, s, 0).Query("owners", IndexQuery{Equal: [][]byte{[]byte("0")}, Check: true})
	require.Nil(t, p)
	page, p := view(t, s, 0).Observe(&trivetpb.KeyRange{Start: []byte("a/"), End: []byte("a/\x00")}, &trivetpb.KeyRange{Start: []byte("a/\x00"), End: []byte("a0")})
	require.Nil(t, p)

	for _, key := range []string{"logins/acme/new", "tenants/acme/new"} {
		r, entries := retried(t, s, afterOutage, opCommand(putOp(key, large)))
		require.Nil(t, r.Problem, key)
		require.Equal(t, 2, entries, key)
	}
	for _, check := range []*trivetpb.Compare{query.Check, page} {
		require.Empty(t, s.Overdue(afterOutage, checkedOp(check)), "a read waits")
		r, entries := retried(t, s, afterOutage, opCommand(checkedOp(check)))
		require.True(t, r.GetTxn().GetSucceeded())
		require.Equal(t, 1, entries)
	}
	setStoreQuota(t, s, levels.Backlog, s.Stats().Bytes)
	r, entries := retried(t, s, afterOutage, opCommand(putOp("large", strings.Repeat("x", 1<<20))))
	require.Nil(t, r.Problem)
	require.Less(t, entries, 20)
	require.Greater(t, s.Stats().Keys, uint64(backlog/2), "the backlog is still there")
}

func TestAQuotaRefusesAWriteOnlyForKeysThatHaveNotExpired(t *testing.T) {
	for level, code := range map[uint64]trivetpb.Code{levels.Backlog - 1: trivetpb.Code_QUOTA_EXCEEDED, levels.Backlog: trivetpb.Code_OK} {
		s := storeAt(t, level)
		fine(t, s, 0, quotaCommand("q/", 1000))
		addSessions(t, s, 20_000)
		half := strings.Repeat("x", 500)
		atWall(t, s, 0, beforeOutage, opCommand(datedPut("q/old", half, 62_000)))

		r, _ := retried(t, s, afterOutage, opCommand(putOp("q/new", half)))
		require.Equal(t, code, r.Problem.GetCode())
		// Neither the backlog of other prefixes nor the command's own key, which is overdue at once, defers the refusal.
		r, entries := retried(t, s, afterOutage, opCommand(datedPut("q/past", half, 2000)))
		require.Equal(t, []any{trivetpb.Code_QUOTA_EXCEEDED, 1}, []any{r.Problem.GetCode(), entries})

		setStoreQuota(t, s, level, s.Stats().Bytes/2)
		r, _ = retried(t, s, afterOutage, putPool("p", 3))
		require.Equal(t, code, r.Problem.GetCode())
		require.Equal(t, s.Stats(), restored(t, s).Stats())
	}
}

func TestAnIndexBuildWaitsForTheSpaceOfOverdueKeys(t *testing.T) {
	s := storeAt(t, levels.Backlog)
	addSessions(t, s, 5000)
	setStoreQuota(t, s, levels.Backlog, s.Stats().Bytes/2)
	atWall(t, s, 0, afterOutage, createIndex(decimalIndex("owners", false, "/owner")))
	for s.Building() {
		atWall(t, s, 0, afterOutage, expire())
	}
	info, _ := view(t, s, 0).Index("owners")
	require.Equal(t, trivetpb.SnapshotIndex_READY, info.State, info.Error)
}

// The model is a store that has deleted the whole backlog before it evaluates the check.
func TestDuringABacklogACheckHasTheResultThatItHasAfterwards(t *testing.T) {
	r, outcomes := rand.New(rand.NewPCG(14, 5)), map[bool]int{}
	for range longtest.Size(6, 40) {
		s := storeAt(t, levels.Backlog)
		fine(t, s, 0, createIndex(decimalIndex("i", false, "/author", "/rank")))
		addSessions(t, s, 8000) // they have no author, and expire first
		for i := range 30 {
			put := putOp(fmt.Sprint("a/doc", i), fmt.Sprintf(`{"author":%d,"rank":%d}`, r.IntN(3), r.IntN(4)))
			put.GetPut().ExpiresAtMs = oneOf[uint64](r, 0, 0, 0, 62_000)
			atWall(t, s, 0, beforeOutage, opCommand(put))
		}
		model := restored(t, s)
		for model.MayBeOverdue(afterOutage) {
			atWall(t, model, 0, afterOutage, expire())
		}
		var checks []*trivetpb.Op
		for range 6 {
			// Some checks come from after the expiry, as if their keys had been written again since, already overdue.
			page, p := view(t, oneOf(r, s, s, model), 0).Query("i", randomCheckedQuery(r))
			require.Nil(t, p)
			checks = append(checks, checkedOp(page.Check))
		}
		twin := restored(t, s)
		for _, check := range checks {
			want := atWall(t, model, 0, afterOutage, opCommand(check))[0].GetTxn().Succeeded
			if len(s.Overdue(afterOutage, check)) == 0 {
				require.Equal(t, want, view(t, s, 0).DoInSteps(check, nil).GetTxn().Succeeded, "in a read")
			}
			got := atWall(t, s, 0, afterOutage, opCommand(check))[0]
			require.Nil(t, got.Problem)
			require.Equal(t, want, got.GetTxn().Succeeded)
			atWall(t, twin, 0, afterOutage, opCommand(check))
			require.Equal(t, []any{s.Stats(), s.Work()}, []any{twin.Stats(), twin.Work()})
			outcomes[want]++
		}
		require.Greater(t, s.Stats().Keys, uint64(2*datedPerRange), "the backlog is still there")
	}
	require.Len(t, outcomes, 2)
}

func TestAMassExpiryKeepsTheHistoryAndReachesWatchers(t *testing.T) {
	expiring := longtest.Size(12_000, 120_000)
	for name, pausing := range map[string]bool{"in real time": false, "on the replicated clock": true} {
		t.Run(name, func(t *testing.T) {
			s := storeAt(t, levels.Backlog)
			apply(t, s, settingsEntry(&trivetpb.Settings{Level: levels.Backlog, HistoryRevisions: uint64(expiring * 5 / 6)}))
			for from := 0; from < expiring; from += 1000 {
				var commands []*trivetpb.Command
				for i := range 1000 {
					c := sessionOf(fmt.Sprint("a/", from+i), i, i%2 == 0 && !pausing)
					c.RealTime = !pausing
					commands = append(commands, c)
				}
				atWall(t, s, 0, beforeOutage, commands...)
			}
			last := s.Revision()
			for s.Stats().Keys > 0 {
				atWall(t, s, 60_000*cast.Bit(pausing), afterOutage, expire())
			}
			w, err := s.Watch(nil, last+1)
			require.NoError(t, err)
			defer w.Close()
			seen := map[string]bool{}
			for len(seen) < expiring {
				frame, err := w.Next()
				require.NoError(t, err)
				require.NotNil(t, frame)
				for _, e := range frame.Events {
					require.True(t, e.Deleted() && e.Expired() && !seen[e.Key], e.Key)
					seen[e.Key] = true
				}
			}
			require.Equal(t, s.Stats(), restored(t, s).Stats())
		})
	}
}

func TestExpiriesOfLargeValuesAndOfLeasesGetRevisionsOfTheirOwn(t *testing.T) {
	s := storeAt(t, levels.Backlog)
	lease := fine(t, s, 0, grant(2000)).GetLease().Lease
	large := strings.Repeat("x", maxSharedExpiryBytes)
	before := do(t, s, ttlPut("a", large, 1000), ttlPut("b", "", 1100), ttlPut("c", "", 1200), leasePut("d", "", lease), ttlPut("e", "", 2100)).Revision
	fine(t, s, 3000, expire())
	for i, left := range []uint64{4, 2, 1, 0} {
		require.Equal(t, left, view(t, s, before+1+uint64(i)).Count(nil))
	}
}
