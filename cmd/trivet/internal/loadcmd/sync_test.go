package loadcmd

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/clitest"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/trivettest"
)

const syncUsers = "--key u/{id} --sync --yes"

// syncSite is a member with a unique index on the field n under u/.
type syncSite struct {
	*client.Client
	t       *testing.T
	cluster *trivettest.Cluster
	output  strings.Builder
	// afterComparison, if set, is called once, when a command first prints.
	afterComparison func()
}

func newSyncSite(t *testing.T, options ...trivettest.Option) *syncSite {
	cluster := trivettest.Start(t, append(options, trivettest.Nodes(1))...)
	s := &syncSite{Client: cluster.Client(), t: t, cluster: cluster}
	_, err := s.CreateIndex(t.Context(), "n", client.IndexSpec{Prefix: "u/", Unique: true, Fields: []client.IndexField{{Field: "/n", Type: client.IndexDecimal}}})
	require.NoError(t, err)
	return s
}

func (s *syncSite) Write(text []byte) (int, error) {
	if f := s.afterComparison; f != nil {
		s.afterComparison = nil
		f()
	}
	return s.output.Write(text)
}

// load runs load on a file with this text, requires the status, and returns the output followed by the diagnostics.
func (s *syncSite) load(want int, text, flags string) string {
	s.t.Helper()
	path := filepath.Join(s.t.TempDir(), "rows")
	require.NoError(s.t, os.WriteFile(path, []byte(text), 0o600))
	s.output.Reset()
	status, stderr := clitest.Execute(s.t, NewLoad(), strings.NewReader(""), s, append(strings.Fields(flags), path, "--endpoints", s.cluster.Endpoints()[0], "--timeout", "1m")...)
	require.Equal(s.t, want, status, "%s: %s%s", flags, &s.output, stderr)
	return s.output.String() + stderr
}

// loadCounted is load with --expect-rows, for a file that has one row on each line.
func (s *syncSite) loadCounted(want int, text, flags string) string {
	s.t.Helper()
	return s.load(want, text, fmt.Sprint(flags, " --expect-rows ", strings.Count(strings.TrimSpace(text), "\n")+1))
}

func (s *syncSite) put(key, value string, options ...client.PutOption) {
	_, err := s.Put(s.t.Context(), key, []byte(value), options...)
	require.NoError(s.t, err)
}

func (s *syncSite) items() map[string]client.Item {
	items := map[string]client.Item{}
	for item, err := range s.List(s.t.Context(), client.All()) {
		require.NoError(s.t, err)
		items[item.Key] = item
	}
	return items
}

// numbered returns a table whose field n is a function of the ID.
func numbered(rows int, n func(id int) int) string {
	var text strings.Builder
	for id := range rows {
		fmt.Fprintf(&text, `{"id":%d,"n":%d}`+"\n", id, n(id))
	}
	return text.String()
}

func identity(id int) int { return id }

func TestCompareListsDifferencesAndSyncWritesOnlyThose(t *testing.T) {
	s := newSyncSite(t)
	s.put("a/equal", `{"y": 2.0, "x": 1}`)
	s.put("a/changed", "1.10")
	s.put("a/\xff", "extra")
	s.put("a/leased", "kept", client.WithTTL(time.Hour))
	s.put("a0", "outside")
	const file = `{"key":"a/missing","value":""}
{"key":"a/equal","value":"overwritten"}
{"key":"a/changed","value":"1.1"}
{"key":"a/leased","value":"kept","ttl":"1h"}
{"key":"a/expired","value":"x","trivet_expires_at":"2001-01-01T00:00:00Z"}
{"key":"a/equal","value":{"x":1,"y":2}}`
	const counts = `prefix "a/": 2 equal, 1 missing, 1 changed, 1 extra`
	before := s.items()
	require.Contains(t, s.load(cli.ExitNo, file, "--compare --merge"), "changed\ta/changed\nmissing\ta/missing\nextra\t\"a/\\xff\"\n"+counts)
	require.Regexp(t, "^missing\ta/missing\nprefix", s.load(cli.ExitNo, file, "--compare --if-absent"))
	require.Contains(t, s.load(cli.ExitUsage, file, "--sync --merge --prefix a/"), counts)
	require.Equal(t, before, s.items())

	require.Contains(t, s.load(cli.ExitDone, file, "--sync --merge --prefix a/ --yes --expect-rows 6"), "wrote 2 keys and deleted 1")
	s.load(cli.ExitDone, file, "--compare --merge")
	for _, key := range []string{"a/equal", "a/leased", "a0"} {
		require.Equal(t, before[key], s.items()[key])
	}
}

func TestSyncCorrectsExpiry(t *testing.T) {
	s := newSyncSite(t)
	at := func(d time.Duration) string {
		return `,"trivet_expires_at":"` + time.Now().Add(d).Format(time.RFC3339Nano) + `"`
	}
	for _, expiry := range []string{"", `,"ttl":"1h"`, `,"ttl":"2h"`, `,"ttl":"30m"`, at(time.Hour), at(time.Hour + time.Second), `,"ttl":"1h"`, ""} {
		file := `{"key":"a/1","value":"x"` + expiry + "}"
		require.Contains(t, s.loadCounted(cli.ExitDone, file, "--sync --prefix a/ --yes"), "wrote 1 key", expiry)
		s.load(cli.ExitDone, file, "--compare")
	}
}

func TestARowMayHaveTheTimeThatItsKeyHadLeft(t *testing.T) {
	it := &connect.StreamedItem{Lease: 1, TTL: "24h", ExpiresAt: time.Now().Add(2 * time.Hour)}
	for hours, same := range map[int]bool{1: false, 2: true, 3: true, 24: true, 25: false} {
		require.Equal(t, same, sameExpiry(kvfile.Pair{TTL: time.Duration(hours) * time.Hour}, it), hours)
	}
}

func TestSyncDeletesNoKeyThatIsNestedDeeperThanItsRows(t *testing.T) {
	s := newSyncSite(t)
	for _, c := range []struct {
		template, id, extra string
		status              int
	}{
		{"a/{id}/profile", "1", "a/1/pets/2/profile", cli.ExitUsage},
		{"b/{id}", "1", "b/1/orders/2", cli.ExitUsage},
		{"c:{id}", "1", "c:1:cart", cli.ExitUsage},
		{"d/{id} --prefix d/", "1", "d/1/orders/2", cli.ExitDone},
		{"e/{id}", "img/new", "e/img/old", cli.ExitDone},
		{"f/{id}", "1", "f/12:30", cli.ExitDone},
		{"g/user_{id}", "1", "g/user_1/orders/2", cli.ExitUsage},
		{"h:user-{id}", "1", "h:user-1:cart", cli.ExitUsage},
		{"i:{id}", "a/b", "i:1:cart", cli.ExitUsage},
	} {
		s.put(c.extra, "{}")
		s.load(c.status, `{"id":"`+c.id+`"}`, "--sync --yes --expect-rows 1 --key "+c.template)
		_, kept := s.items()[c.extra]
		require.Equal(t, c.status == cli.ExitUsage, kept, c.extra)
	}
}

func TestOnlyThePrefixOfTheTemplateLetsASyncDeleteOtherData(t *testing.T) {
	s := newSyncSite(t)
	for _, c := range []struct {
		flags, extra string
		status       int
	}{
		{"a/{site}/users/{id} --prefix a/x/", "a/x/orders/1", cli.ExitUsage},
		{"b/{site}/users/{id} --prefix b/x/", "b/x/users/2", cli.ExitDone},
		{"c/users/{id} --prefix c/", "c/users/1/orders/2", cli.ExitUsage},
		{"d/user{id} --prefix d/", "d/users", cli.ExitUsage},
		{"{site}/users/{id} --prefix x/users/", "x/users/1/orders/2", cli.ExitUsage},
		{"{site}/users/{id} --prefix x/", "x/orders/1", cli.ExitUsage},
		{"{path} --prefix e/", "e/1/orders/2", cli.ExitDone},
	} {
		s.put(c.extra, "{}")
		s.load(c.status, `{"site":"x","id":1,"path":"e/1"}`, "--sync --yes --expect-rows 1 --key "+c.flags)
		_, kept := s.items()[c.extra]
		require.Equal(t, c.status == cli.ExitUsage, kept, c.extra)
	}
}

func TestDoubtfulInputChangesNothing(t *testing.T) {
	s, part := newSyncSite(t), numbered(2, func(id int) int { return -id })
	s.loadCounted(cli.ExitDone, numbered(5, identity), syncUsers)
	before := s.items()
	for _, c := range []struct{ file, flags, says string }{
		{"", syncUsers + " --expect-rows 5", "found 0 rows"},
		{"", syncUsers + " --expect-rows 0", "would empty"},
		{"id,n\n", syncUsers + " --expect-rows 0", "would empty"},
		{"other,1\n", "--sync --yes --expect-rows 1 --prefix u/", "no row to load under"},
		{part + `{"id":2,"n`, syncUsers + " --expect-rows 3", "line 3"},
		{part, syncUsers, "requires --expect-rows"},
		{"id,n\n0,12", syncUsers + " --expect-rows 1 --type n=integer", "no line ending"},
		{part + part, syncUsers + " --expect-rows 4", "duplicate key"},
		{part, syncUsers + " --expect-rows 5", "found 2 rows, but --expect-rows is 5"},
		{part, "--key u/{id} --expect-rows 1", "found 2 rows"},
		{part, syncUsers + " --skip-bad-rows", "skipped rows"},
		{part, syncUsers + " --if-absent", "cannot be combined"},
		{part, syncUsers + " --dry-run", "mutually exclusive"},
		{part, syncUsers + " --prefix v/", "builds no key"},
		{part, "--sync --yes --key {id}", "needs a prefix"},
		{"u/1,{}", "--sync --yes", "needs a prefix"},
		{part, "--sync --yes --key u{id}", "do not fit --key"},
		{part, "--sync --yes --expect-rows 2 --key u/{id}/profile", "do not fit --key"},
		{part, "--sync --yes --expect-rows 2 --key u/{id}/orders/{n}", "do not fit --key"},
		{part, "--sync --yes --expect-rows 2 --key u/{id}/{n}", `found "u/0"`},
		{part, "--sync --yes --key queues/mail/{id}", "manages"},
		{"p1,1", "--sync --yes --prefix p", "manages"},
	} {
		require.Contains(t, s.load(cli.ExitUsage, c.file, c.flags), c.says)
	}
	for flags, input := range map[string]string{syncUsers: part, "--expect-rows 2": "a,1\n"} {
		status, _, stderr := loadRows(t, s.cluster, input, strings.Fields(flags)...)
		require.Equal(t, cli.ExitUsage, status)
		require.Contains(t, stderr, "--expect-rows")
	}
	require.Equal(t, before, s.items())

	require.Contains(t, s.loadCounted(cli.ExitDone, `{"id":1}`, "--sync --yes --key u/{{/{id}"), "deleted 0")
	s.put("u/x/1/orders/1", "{}")
	require.Contains(t, s.load(cli.ExitDone, part, "--sync --yes --key u/x/{id}/orders/{n} --omit n --expect-rows 2"), "deleted 1")
	status, stderr := clitest.Execute(t, NewLoad(), strings.NewReader(part), io.Discard, strings.Fields("- --expect-rows 2 --prefix u/ --endpoints "+s.cluster.Endpoints()[0]+" "+syncUsers)...)
	require.Zero(t, status, stderr)
	require.Len(t, s.items(), 2)
}

func TestSyncCanLeaveTheLeasedKeysOfAListingAlone(t *testing.T) {
	s := newSyncSite(t)
	s.put("a/leased", "0", client.WithTTL(time.Hour))
	s.put("a/extra", "0")
	before := s.items()
	const listing = `{"key":"a/leased","value":"1","lease":7}` + "\n" + `{"key":"a/new","value":"1"}` + "\n"
	const sync = "--sync --yes --prefix a/ --skip-bad-rows --expect-rows "
	require.Contains(t, s.load(cli.ExitUsage, listing+`{"key":"a/extra","value":"0","ttl":0}`, sync+"3"), "line 3")
	require.Equal(t, before, s.items())

	require.Contains(t, s.load(cli.ExitDone, listing, sync+"2"), "wrote 1 key and deleted 1")
	require.Equal(t, before["a/leased"], s.items()["a/leased"])
}

func TestSyncLeavesKeysAloneThatChangedAfterTheComparison(t *testing.T) {
	s := newSyncSite(t)
	s.load(cli.ExitDone, "a/changed,0\na/deleted,0\na/extra,0\na/gone,0\n", "")
	live := []string{"a/changed", "a/extra", "a/missing"}
	s.afterComparison = func() {
		for _, key := range live {
			s.put(key, "live")
		}
		_, err := s.Txn().Then(client.OpDelete("a/deleted"), client.OpDelete("a/gone")).Commit(t.Context())
		require.NoError(t, err)
	}
	out := s.load(cli.ExitNo, "a/changed,1\na/deleted,1\na/missing,1\na/quiet,1\n", "--expect-rows 4 --sync --yes --prefix a/")
	require.Contains(t, out, "4 keys changed during the sync")
	items := s.items()
	for _, key := range live {
		require.Contains(t, out, fmt.Sprintf("left %q alone", key))
		require.Equal(t, "live", string(items[key].Value))
	}
	require.Contains(t, items, "a/quiet")
	require.NotContains(t, items, "a/deleted")
}

func TestSyncMovesUniqueValuesAndRecreatesAKeyOnlyInALongCycle(t *testing.T) {
	const rows = 600
	for name, c := range map[string]struct {
		n         func(int) int
		recreated int
	}{
		"swaps":   {func(id int) int { return rows - 1 - id }, 0},
		"a chain": {func(id int) int { return id + 1 }, 0},
		"a cycle": {func(id int) int { return (id + 1) % rows }, 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSyncSite(t)
			s.loadCounted(cli.ExitDone, numbered(rows, identity), syncUsers)
			s.loadCounted(cli.ExitDone, numbered(rows, c.n), syncUsers)
			s.load(cli.ExitDone, numbered(rows, c.n), "--key u/{id} --compare")
			recreated := 0
			for _, item := range s.items() {
				if item.Version == 1 {
					recreated++
				}
			}
			require.Equal(t, c.recreated, recreated)
		})
	}
}

func TestSyncDoesNotOpenACycleThatItCannotClose(t *testing.T) {
	const rows = groupRows + 2
	s := newSyncSite(t)
	s.loadCounted(cli.ExitDone, numbered(rows, identity), syncUsers)
	s.afterComparison = func() { s.put("u/50", `{"id":50,"n":50,"live":true}`) }
	out := s.loadCounted(cli.ExitNo, numbered(rows, func(id int) int { return (id + 1) % rows }), syncUsers)
	require.Equal(t, rows, len(s.items()))
	require.Contains(t, out, `left "u/50" alone`)
}

func TestSyncKeepsTheDocumentOfARejectedRow(t *testing.T) {
	s := newSyncSite(t)
	s.loadCounted(cli.ExitDone, numbered(5, identity), syncUsers)
	before := s.items()
	for _, invalid := range []string{"", `{"id":5,"n":"x"}`} {
		out := s.loadCounted(cli.ExitNo, numbered(5, func(id int) int { return []int{4, 1, 1, 3, 0}[id] })+invalid, syncUsers)
		require.Regexp(t, "line 3: .*not_unique", out)
		require.Equal(t, before["u/2"], s.items()["u/2"])
		require.Equal(t, `{"id":0,"n":4}`, string(s.items()["u/0"].Value))
	}
}

func TestSyncStopsWhenSpaceRunsOutAndCanFreeIt(t *testing.T) {
	s := newSyncSite(t, trivettest.Quota(1<<20))
	large := strings.ReplaceAll(numbered(40, identity), "}", `,"text":"`+strings.Repeat("x", 50<<10)+`"}`)
	require.Regexp(t, "quota.*the same command syncs the rest", s.loadCounted(cli.ExitUnserved, large, syncUsers))
	s.load(cli.ExitDone, numbered(3, identity), syncUsers+" --expect-rows 3")

	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "absent"))
	require.Contains(t, s.loadCounted(cli.ExitUsage, numbered(1, identity), syncUsers), "set TMPDIR")
	require.Len(t, s.items(), 3)
}

func TestAPrefixThatSelectsNoRowIsAnError(t *testing.T) {
	s := newSyncSite(t)
	s.put("u/0", "{}")
	for _, mode := range []string{"--compare", "--compare --if-absent", "--sync"} {
		require.Contains(t, s.load(cli.ExitUsage, `{"key":"u/0","value":"new"}`, "--prefix u/* "+mode), `no row to load under "u/*"`)
		require.Contains(t, s.load(cli.ExitUsage, numbered(2, func(id int) int { return id }), "--key u/{id} --prefix u/* "+mode), `no row to load under "u/*"`)
		s.load(0, "", "--prefix empty/ --expect-rows 0 "+mode)
		s.load(0, `{"key":"e/0","value":"","trivet_expires_at":"2020-01-01T00:00:00Z"}`+"\n"+`{"key":"u/0","value":""}`, "--prefix e/ "+mode)
	}
	require.Equal(t, "{}", string(s.items()["u/0"].Value))
}

func TestSyncRenewsATTLThatHasRunDown(t *testing.T) {
	for _, c := range []struct {
		ttl, left time.Duration
		renews    bool
	}{
		{30 * time.Minute, 28 * time.Minute, true},
		{30 * time.Minute, 30 * time.Minute, false},
		{time.Minute, 30 * time.Second, true},
		{0, time.Minute, false},
	} {
		require.Equal(t, c.renews, hasRunDown(kvfile.Pair{TTL: c.ttl}, &connect.StreamedItem{ExpiresAt: time.Now().Add(c.left)}), "%+v", c)
	}
}

func TestSyncPrintsTheRevisionThatUndoesIt(t *testing.T) {
	s := newSyncSite(t)
	s.put("u/9", "{}")
	before := s.items()["u/9"].ModRevision
	require.Contains(t, s.load(0, numbered(1, func(int) int { return 1 }), syncUsers+" --expect-rows 1"), fmt.Sprintf("the revision before this sync is %d\n", before))
}

// The key has two seconds less than its row, which a comparison tolerates and a sync does not.
func TestOnlyASyncCountsATTLThatHasRunDownAsChanged(t *testing.T) {
	s := newSyncSite(t)
	s.put("cart", "x", client.WithTTL(18*time.Second))
	const row = `{"key":"cart","value":"x","ttl":"20s"}`
	s.load(0, row, "--prefix cart --compare")
	require.Contains(t, s.loadCounted(0, row, "--prefix cart --sync --yes"), "wrote 1 key")
}
