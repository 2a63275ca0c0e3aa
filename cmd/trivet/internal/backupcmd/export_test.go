package backupcmd

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/trivettest"
)

func exportRows(t *testing.T, endpoints string, args ...string) (status int, stdout, stderr string) {
	var out strings.Builder
	status, stderr = execute(t, NewExport(), nil, &out, append(args, "--endpoints", endpoints)...)
	return status, out.String(), stderr
}

func TestAnExportLoadsAgain(t *testing.T) {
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

	_, err := cluster.Client().Put(t.Context(), "ttl", nil, client.WithTTL(24*time.Hour))
	require.NoError(t, err)
	_, file, _ = exportRows(t, endpoint, "ttl", "--columns", "trivet_expires_at")
	expires, err := time.Parse(time.RFC3339, strings.Split(file, `"`)[3])
	require.NoError(t, err)
	require.WithinDuration(t, time.Now().Add(24*time.Hour), expires, time.Hour)

	_, err = cluster.Client().Put(t.Context(), "u/7", []byte{0xff})
	require.NoError(t, err)
	status, _, stderr := exportRows(t, endpoint, "u/")
	require.Equal(t, cli.ExitUnserved, status)
	require.Contains(t, stderr, `"u/7" is not UTF-8`)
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

func TestAnExportHasOneRevisionOrFails(t *testing.T) {
	cluster := trivettest.Start(t, trivettest.Nodes(1))
	c := cluster.Client()
	var rows strings.Builder
	for i := range 1200 {
		fmt.Fprintf(&rows, `{"trivet_key":"u/%04d","pad":"%0200d"}`+"\n", i, i)
	}
	for _, fault := range []struct{ compact, cut bool }{{true, false}, {false, true}, {true, true}} {
		loadRows(t, cluster, rows.String(), "--key", "{trivet_key}")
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
		status, stdout, stderr := exportRows(t, member.URL+","+cluster.Endpoints()[0], "u/")
		member.Close()
		if fault.compact && fault.cut {
			require.Equal(t, cli.ExitUnserved, status)
			require.Regexp(t, "compacted.*the output is incomplete", stderr)
		} else {
			require.Zero(t, status, stderr)
			require.True(t, rows.String() == stdout, "%+v", fault)
		}
	}
}
