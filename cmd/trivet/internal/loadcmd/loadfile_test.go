package loadcmd

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/clitest"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/internal/testing/testports"
	"trivet/store"
	"trivet/trivettest"
)

// The long key is refused while the other write is still in flight.
func TestAFailedLoadCompletesItsWritesInFlight(t *testing.T) {
	inMemoryLoad(t, func(t *testing.T, cluster *trivettest.Cluster, l *fileLoad) {
		in, file := io.Pipe()
		delayed := cluster.Fail(trivettest.AnyMember, trivettest.Delay(100*time.Millisecond), trivettest.To("POST /v1/batch"))
		go func() {
			defer file.Close()
			fmt.Fprint(file, "a,1\n", strings.Repeat("\n", 1<<20)) // fills the reader's lookahead
			<-delayed
			fmt.Fprint(file, strings.Repeat("k", store.MaxKeyBytes+1), ",1\n")
		}()
		status, said := connect.Explain(&cobra.Command{}, writeUnchecked(t.Context(), l, in))
		require.Equal(t, cli.ExitUsage, status, said)
		require.Contains(t, said, "; 1 keys were loaded; ")
	})
}

// The load is interrupted while its input is open but idle, and its only write is in flight.
func TestAnInterruptedLoadReportsUnknownOutcomes(t *testing.T) {
	inMemoryLoad(t, func(t *testing.T, cluster *trivettest.Cluster, l *fileLoad) {
		ctx, interrupt := context.WithCancel(t.Context())
		in, file := io.Pipe()
		defer file.Close()
		delayed := cluster.Fail(trivettest.AnyMember, trivettest.Delay(100*time.Millisecond), trivettest.To("POST /v1/batch"))
		go func() {
			fmt.Fprintf(file, `{"key":"a","value":"v"}`+"%s", strings.Repeat("\n", 1<<20)) // fills the reader's lookahead
			<-delayed
			interrupt()
		}()
		status, said := connect.Explain(&cobra.Command{}, writeUnchecked(ctx, l, in))
		require.Equal(t, cli.ExitUnknown, status, said)
		require.Contains(t, said, "; 0 keys were loaded, and 1 more may have been; the same command loads the rest")
	})
}

func TestLoadFailsWithExitUnservedIfItsPermissionCheckGetsNoResponse(t *testing.T) {
	inMemoryLoad(t, func(t *testing.T, cluster *trivettest.Cluster, l *fileLoad) {
		cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer(), trivettest.To("POST /v1/batch"), trivettest.Times(1000))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := l.checkWritable(ctx, []byte("a"))
		require.ErrorIs(t, err, client.ErrUnknown)
		var failed *cli.ExitError
		require.ErrorAs(t, err, &failed)
		require.Equal(t, cli.ExitUnserved, failed.Status)
	})
}

func newTestLoad(c *client.Client, o loadOptions, stderr io.Writer) *fileLoad {
	return &fileLoad{loadOptions: o, c: c, log: &loadLog{name: "f", out: stderr, progress: cli.NewProgress(io.Discard, "")}}
}

// writeUnchecked makes only the second pass, as for a file that has changed since the first.
func writeUnchecked(ctx context.Context, l *fileLoad, in io.Reader) error {
	return l.newWriter(&checkedInput{rescan: func(ctx context.Context, v rowVisitor) error {
		_, err := l.scan(ctx, in, v)
		return err
	}}).run(ctx)
}

// inMemoryLoad calls f with a cluster in virtual time.
func inMemoryLoad(t *testing.T, f func(*testing.T, *trivettest.Cluster, *fileLoad)) {
	synctest.Test(t, func(t *testing.T) {
		cluster := trivettest.Start(t, trivettest.Nodes(1), trivettest.InMemory())
		f(t, cluster, newTestLoad(cluster.Client(), loadOptions{}, io.Discard))
	})
}

// loadRows runs load with a pipe as its input.
func loadRows(t *testing.T, cluster *trivettest.Cluster, input string, flags ...string) (status int, stdout, stderr string) {
	var out strings.Builder
	status, stderr = clitest.Execute(t, NewLoad(), strings.NewReader(input), &out, append([]string{"-", "--endpoints", cluster.Endpoints()[0]}, flags...)...)
	return status, out.String(), stderr
}

func TestLoadReadsNoInputIfTheClusterIsUnreachable(t *testing.T) {
	in := strings.NewReader("id\n1\n")
	status, stderr := clitest.Execute(t, NewLoad(), in, io.Discard, "-", "--key", "{id}", "--timeout", "100ms", "--endpoints", testports.Address(t))
	require.Equal(t, cli.ExitUnserved, status, stderr)
	require.EqualValues(t, in.Size(), in.Len())
}

func TestLoadReportsBadAndDuplicateRows(t *testing.T) {
	cluster := trivettest.Start(t, trivettest.Nodes(1))
	c := cluster.Client()
	requireKeys := func(want uint64) {
		t.Helper()
		n, err := c.Count(t.Context(), client.All())
		require.NoError(t, err)
		require.Equal(t, want, n)
	}
	const file = "id,age\n1,30\n2,old\n1,31\n3,\n"
	const problems = `trivet: standard input: line 3: column "age": invalid value "old": expected a number, without a unit or currency
trivet: standard input: line 4: duplicate key "u/1", first on line 2
trivet: standard input: read as CSV, separated by commas, with the header in line 1
`
	flags := []string{"--key", "u/{id}", "--type", "age=integer", "--ttl", "1h"}

	status, _, stderr := loadRows(t, cluster, file, flags...)
	require.Equal(t, cli.ExitUsage, status)
	require.Equal(t, problems+"standard input has 2 bad rows: correct the file, or use --skip-bad-rows; nothing was loaded\n", stderr)
	requireKeys(0)

	_, stdout, _ := loadRows(t, cluster, file, append(flags, "--skip-bad-rows", "--dry-run")...)
	require.Equal(t, `u/1  {"id":"1","age":30}  (TTL 1h0m0s)
u/3  {"id":"3","age":null}  (TTL 1h0m0s)
would load 2 keys
left out 2 that are invalid or duplicate
`, stdout)
	requireKeys(0)

	status, stdout, stderr = loadRows(t, cluster, file, append(flags, "--skip-bad-rows")...)
	require.Equal(t, cli.ExitDone, status)
	require.Equal(t, problems, stderr)
	require.Equal(t, "loaded 2 keys\nleft out 2 that are invalid or duplicate\n", stdout)
	item, err := c.Get(t.Context(), "u/1")
	require.NoError(t, err)
	require.Equal(t, `{"id":"1","age":30}`, string(item.Value))
	require.NotZero(t, item.Lease)

	// The cluster rejects a value above its own limit.
	status, stdout, stderr = loadRows(t, cluster, "id,a\n4,x\n5,"+strings.Repeat("x", store.DefaultMaxValueBytes)+"\n", "--key", "u/{id}", "--skip-bad-rows")
	require.Equal(t, cli.ExitDone, status)
	require.Regexp(t, `(?m)^trivet: standard input: line 3: put "u/5": too_large`, stderr)
	require.Equal(t, "loaded 1 keys\nleft out 1 that the cluster rejected\n", stdout)
	requireKeys(3)

	// Without --key, --merge lets the last duplicate win.
	status, stdout, stderr = loadRows(t, cluster, "a,1\na,2\n", "--merge")
	require.Equal(t, cli.ExitDone, status)
	require.Equal(t, "loaded 2 keys\n", stdout)
	require.Equal(t, "trivet: warning: standard input: line 2: duplicate key \"a\", first on line 1\n", stderr)
	item, err = c.Get(t.Context(), "a")
	require.NoError(t, err)
	require.Equal(t, "2", string(item.Value))
}

func TestARejectedRowIsReportedAndDoesNotStopTheLoad(t *testing.T) {
	var stderr strings.Builder
	l := newTestLoad(nil, loadOptions{ifAbsent: true}, &stderr).newWriter(nil)
	require.NoError(t, l.record(kvfile.Pair{Line: 7}, &client.Error{Code: "not_unique", Outcome: client.NotApplied}))
	require.Equal(t, "trivet: f: line 7: not_unique\n", stderr.String())
	require.Error(t, l.record(kvfile.Pair{Line: 8}, &client.Error{Code: "quota_exceeded", Outcome: client.NotApplied}))
	require.EqualValues(t, 1, l.count.rejected.Load())
}

func TestRejectedRowsDoNotKeepTheOthersFromLoading(t *testing.T) {
	s := newSyncSite(t)
	file := `{"key":"u/1","value":{"n":1},"n":1}` + "\n" + `{"key":"u/2","value":{"n":"x"},"n":"x"}` + "\n" +
		`{"key":"u/3","value":"` + strings.Repeat("x", store.DefaultMaxValueBytes+1) + `"}` + "\n" + `{"key":"u/4","value":{"n":4},"n":4}`
	s.put("u/new", `{"n":1}`)
	for _, flags := range []string{"--omit n", "--omit n --if-absent", "--key {key}", "--key {key} --if-absent"} {
		out := s.load(cli.ExitNo, file, flags)
		require.Contains(t, out, "loaded 1 keys\nleft out 3 that the cluster rejected\n")
		require.Regexp(t, "line 1: .*not_unique", out)
		require.Regexp(t, "line 3: .*--max-value", out)
		_, err := s.Delete(t.Context(), "u/4")
		require.NoError(t, err)
	}
}
