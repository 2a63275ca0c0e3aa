package loadcmd

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/clitest"
	"trivet/trivettest"
)

func exportRows(t *testing.T, endpoints string, args ...string) (status int, stdout, stderr string) {
	var out strings.Builder
	status, stderr = clitest.Execute(t, NewExport(), nil, &out, append(args, "--endpoints", endpoints)...)
	return status, out.String(), stderr
}

func TestExportAndLoadRoundTripInEveryFormat(t *testing.T) {
	cluster := trivettest.Start(t, trivettest.Nodes(1))
	const rows = `{"trivet_key":"u/1","n":9007199254740993,"s":"=1+1","j":{"a":[1.50]}}
{"trivet_key":"u/2","trivet_expires_at":"2999-01-02T03:04:05.006Z","n":-0.10,"s":"'a,\"é\"\n","j":null}
{"trivet_key":"u/3","n":null,"s":"","j":[]}
{"trivet_key":"u/4","trivet_value":"007"}
{"trivet_key":"u/5","trivet_value":""}
{"trivet_key":"u/6","trivet_value":"{\"trivet_key\":1}"}
`
	file, endpoint := rows, cluster.Endpoints()[0]
	for _, next := range []string{"csv", "raw-csv", "jsonl"} {
		_, err := cluster.Client().DeleteRange(t.Context(), client.Prefix("u/"))
		require.NoError(t, err)
		status, _, stderr := loadRows(t, cluster, file, "--key", "{trivet_key}", "--type", "n=decimal,j=json")
		require.Zero(t, status, stderr)
		_, _, stderr = loadRows(t, cluster, file)
		require.Contains(t, stderr, "--key '{trivet_key}'")
		_, again, _ := exportRows(t, endpoint, "u/")
		require.Equal(t, rows, again, file)
		_, file, _ = exportRows(t, endpoint, "u/", "--format", next)
	}
	_, file, stderr := exportRows(t, endpoint, "u/1", "--format", "csv", "--columns", "s,typo")
	require.Equal(t, "\ufeff\"s\",\"typo\"\n\"'=1+1\",\n", file)
	require.Contains(t, stderr, `no document has the columns ["typo"]`)

	_, file, _ = exportRows(t, endpoint, "u/1", "--format", "csv", "--columns", "j.a,/j/a,j/a")
	require.Equal(t, "\ufeff\"j.a\",\"/j/a\",\"j/a\"\n\"[1.50]\",\"[1.50]\",\"[1.50]\"\n", file, "a file without marks has a plain header")

	_, err := cluster.Client().Put(t.Context(), "ttl", nil, client.WithTTL(24*time.Hour))
	require.NoError(t, err)
	_, file, _ = exportRows(t, endpoint, "ttl", "--columns", "trivet_expires_at")
	expires, err := time.Parse(time.RFC3339, strings.Split(file, `"`)[3])
	require.NoError(t, err)
	require.WithinDuration(t, time.Now().Add(24*time.Hour), expires, time.Hour)

	_, err = cluster.Client().Put(t.Context(), "u/7", []byte{0xff})
	require.NoError(t, err)
	status, _, stderr := exportRows(t, endpoint, "u/", "--columns", "trivet_key,trivet_value")
	require.Equal(t, cli.ExitUnserved, status)
	require.Contains(t, stderr, `"u/7" is not UTF-8`)
}

func TestBinaryKeysAndValuesSurviveExportAndLoad(t *testing.T) {
	s := newSyncSite(t)
	// The base64 of some of these looks like a formula or a number.
	values := []string{"\xff", "\xf8\x00", "\xd3\x5d\xb7", "\xd7\x6d\xf8", "{\"a\":\"\xff\"}", "\x00", "text", `{"trivet_value64":"AA=="}`}
	for i, value := range values {
		s.put(fmt.Sprint("b/", i), value, client.WithExpiresAt(time.Now().Add(time.Hour)))
		s.put(fmt.Sprint("b/\xfe", i), value)
	}
	want := s.items()
	for _, format := range []string{"jsonl", "csv", "raw-csv"} {
		status, file, stderr := exportRows(t, s.cluster.Endpoints()[0], "b/", "--format", format)
		require.Zero(t, status, stderr)
		s.load(0, file, "--key {trivet_key} --compare")
		for key := range want {
			s.put(key, "overwritten")
		}
		s.load(0, file, "--key {trivet_key} --merge")
		got := s.items()
		require.Len(t, got, len(want))
		for key, item := range want {
			require.Equal(t, item.Value, got[key].Value, "%s: %q", format, key)
			require.Equal(t, item.Lease != 0, got[key].Lease != 0, "%s: %q", format, key)
		}
	}
	require.Contains(t, s.load(cli.ExitUsage, `{"trivet_key64":"/w==","trivet_value64":"?"}`, "--key {trivet_key}"), "expected base64")
	require.Contains(t, s.load(cli.ExitUsage, "trivet_key,a,trivet_value\n\"k\",\"1\",\"\"\n", "--key {trivet_key}"), "would replace the other columns")
}

func TestEveryValueReachesTheSelectedColumnsOrFailsTheExport(t *testing.T) {
	s := newSyncSite(t)
	for i, value := range []string{"\xff", "text", "{}", "\x00"} {
		s.put(fmt.Sprint("b/", i), value)
	}
	status, _, stderr := exportRows(t, s.cluster.Endpoints()[0], "b/", "--columns", "trivet_key,trivet_value64")
	require.Equal(t, cli.ExitUnserved, status)
	require.Contains(t, stderr, `"b/1" has text in trivet_value`)
	_, file, _ := exportRows(t, s.cluster.Endpoints()[0], "b/", "--format", "raw-csv", "--columns", "trivet_value,trivet_value64")
	require.Equal(t, []string{`"trivet_value","trivet_value64"`, `,"/w=="`, `"text",`, `"{}",`, `,"AA=="`}, strings.Fields(file))
	_, file, _ = exportRows(t, s.cluster.Endpoints()[0], "b/3")
	require.Contains(t, file, `"trivet_value64":"AA=="`)
}

func TestExportsThatLookLikeOtherFormatsLoadWithoutFlags(t *testing.T) {
	s := newSyncSite(t)
	s.put("total", `{"a":"x\\ny","b":"caf\\xc3","c":"NULL","d":",\\N,","e":"a\\\\b"}`)
	s.put("totals", `{"a":"x\\ny"}`)
	for _, format := range []string{"jsonl", "csv", "raw-csv"} {
		for _, prefix := range []string{"total", "totals"} {
			_, file, _ := exportRows(t, s.cluster.Endpoints()[0], prefix, "--format", format)
			s.load(0, file, "--key {trivet_key} --dry-run")
		}
	}
}

func TestAnExportFromTheHistoryMakesNoKeyPermanentUnasked(t *testing.T) {
	s := newSyncSite(t)
	s.put("s/1", "held", client.WithTTL(time.Hour))
	s.put("s/2", "sold")
	at := []string{"s/", "--revision", fmt.Sprint(s.Revision())}
	_, file, stderr := exportRows(t, s.cluster.Endpoints()[0], at...)
	require.Contains(t, file, "trivet_expires_at", stderr)
	_, err := s.DeleteRange(t.Context(), client.Prefix("s/"))
	require.NoError(t, err)
	for _, format := range []string{"jsonl", "csv"} {
		status, file, stderr := exportRows(t, s.cluster.Endpoints()[0], append(at, "--format", format)...)
		require.Zero(t, status, stderr)
		require.Regexp(t, "(?s)left out 1 expiring key .*--leased.*exported 1 row ", stderr)
		require.Contains(t, file, "sold")
		require.NotContains(t, file, "held")
	}
	_, file, _ = exportRows(t, s.cluster.Endpoints()[0], append(at, "--leased")...)
	require.Contains(t, file, `{"trivet_key":"s/1","trivet_value":"held"}`+"\n")
}

func TestAnExportFromTheHistoryFailsAtTheTimerOfAJob(t *testing.T) {
	s := newSyncSite(t)
	id, err := s.Queue("mail").Enqueue(t.Context(), nil, client.Delay(time.Hour))
	require.NoError(t, err)
	before := fmt.Sprint(s.Revision())
	require.NoError(t, s.Queue("mail").Delete(t.Context(), id))
	status, _, stderr := exportRows(t, s.cluster.Endpoints()[0], "queues/", "--revision", before)
	require.Equal(t, cli.ExitUnserved, status)
	require.Contains(t, stderr, "its job would lose its state")
}

func TestKeysKeepTheirTTLThroughExportAndLoad(t *testing.T) {
	cluster := trivettest.Start(t, trivettest.Nodes(1))
	c, ctx := cluster.Client(), t.Context()
	var rows strings.Builder
	const sessions = 1500
	for i := range sessions {
		fmt.Fprintf(&rows, `{"id":"%04d","ttl":%d}`+"\n", i, 3600+i)
	}
	status, _, stderr := loadRows(t, cluster, rows.String(), "--key", "s/{id}", "--ttl-column", "ttl")
	require.Zero(t, status, stderr)
	for _, format := range []string{"jsonl", "csv"} {
		var lookups atomic.Int64
		member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasPrefix(r.URL.Path, "/v1/leases") {
				lookups.Add(1)
			}
			cluster.Handler(0).ServeHTTP(w, r)
		}))
		status, file, stderr := exportRows(t, member.URL, "s/", "--format", format)
		member.Close()
		require.Zero(t, status, stderr)
		require.Zero(t, lookups.Load())
		_, err := c.DeleteRange(ctx, client.Prefix("s/"))
		require.NoError(t, err)
		_, stdout, stderr := loadRows(t, cluster, file, "--key", "{trivet_key}", "--ttl-column", "trivet_ttl")
		require.Equal(t, fmt.Sprintf("loaded %d keys\n", sessions), stdout, stderr)
		for _, i := range []int{0, 256, sessions - 1} {
			touched, err := c.Touch(ctx, fmt.Sprintf("s/%04d", i))
			require.NoError(t, err)
			require.Equal(t, time.Duration(3600+i)*time.Second, touched.TTL)
			require.NotContains(t, string(touched.Item.Value), "trivet")
		}
	}
}

// interruptedResponse calls interrupt in the middle of its first write.
type interruptedResponse struct {
	http.ResponseWriter
	once      *sync.Once
	interrupt func()
}

func (w interruptedResponse) Write(p []byte) (int, error) {
	n, _ := w.ResponseWriter.Write(p[:len(p)/2])
	_ = http.NewResponseController(w.ResponseWriter).Flush()
	w.once.Do(w.interrupt)
	rest, err := w.ResponseWriter.Write(p[n:])
	return n + rest, err
}

func TestExportReadsAllPrefixesAtOneMomentOrFails(t *testing.T) {
	cluster := trivettest.Start(t, trivettest.Nodes(1))
	c := cluster.Client()
	var rows strings.Builder
	for i := range 1200 {
		fmt.Fprintf(&rows, `{"trivet_key":"u/%c/%04d","pad":"%0200d"}`+"\n", 'a'+i/600, i, i)
	}
	for _, fault := range []struct {
		compact, cut, expiring bool
		failure                string
	}{
		{compact: true},
		{compact: true, expiring: true},
		{cut: true},
		{cut: true, compact: true, failure: "compacted"},
		{cut: true, expiring: true, failure: `lacks the expiry of "u/b/held"`},
	} {
		for _, prefixes := range [][]string{{"u/"}, {"u/b/", "u/a/", "u/a/0"}} {
			loadRows(t, cluster, rows.String(), "--key", "{trivet_key}")
			want := rows.String()
			if fault.expiring {
				_, err := c.Put(t.Context(), "u/b/held", []byte("{}"), client.WithExpiresAt(time.Date(2999, 1, 2, 0, 0, 0, 0, time.UTC)))
				require.NoError(t, err)
				want += `{"trivet_key":"u/b/held","trivet_expires_at":"2999-01-02T00:00:00Z"}` + "\n"
			}
			var once sync.Once
			member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if inner := w; r.URL.Query().Has("expiry") {
					w = interruptedResponse{w, &once, func() {
						deleted, err := c.DeleteRange(t.Context(), client.Prefix("u/"))
						assert.NoError(t, err)
						if fault.compact {
							assert.NoError(t, c.Compact(t.Context(), deleted.Revision))
						}
						if fault.cut {
							conn, _, _ := http.NewResponseController(inner).Hijack()
							conn.Close()
						}
					}}
				}
				cluster.Handler(0).ServeHTTP(w, r)
			}))
			status, stdout, stderr := exportRows(t, member.URL, append(prefixes, "--timeout", "1m")...)
			member.Close()
			if fault.failure != "" {
				require.Equal(t, cli.ExitUnserved, status)
				require.Regexp(t, fault.failure+".*the output is incomplete", stderr)
			} else {
				require.Zero(t, status, stderr)
				require.True(t, want == stdout, "%+v %q", fault, prefixes)
			}
		}
	}
}

func TestExportRefusesAPatternUnlessKeysBeginWithIt(t *testing.T) {
	s := newSyncSite(t)
	s.put("cron/*/5", "v")
	s.put("logs/1", "v")
	for prefix, want := range map[string]int{"logs/*": cli.ExitUsage, "cron/*": 0, "none/": 0} {
		status, _, stderr := exportRows(t, s.cluster.Endpoints()[0], prefix)
		require.Equal(t, want, status, stderr)
	}
}

func TestAnExportOfTooManyPrefixesSaysWhatToDo(t *testing.T) {
	s := newSyncSite(t)
	var long []string
	for i := range 20 {
		long = append(long, fmt.Sprintf("%04000d", i))
	}
	status, stdout, stderr := exportRows(t, s.cluster.Endpoints()[0], append(long, "--timeout", "1m")...)
	require.NotZero(t, status)
	require.Empty(t, stdout)
	_, last, _ := strings.CutLast(strings.TrimSpace(stderr), "\n")
	require.Contains(t, last, "fewer prefixes")
}
