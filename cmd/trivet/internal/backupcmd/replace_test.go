package backupcmd

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/cmd/trivet/internal/clitest"
	"trivet/cmd/trivet/internal/loadcmd"
	"trivet/trivettest"
)

// site is a cluster of one member, and the commands that are run against it.
type site struct {
	*client.Client
	t        *testing.T
	endpoint string
}

func newSite(t *testing.T) site {
	cluster := trivettest.Start(t, trivettest.Nodes(1))
	return site{cluster.Client(), t, cluster.Endpoints()[0]}
}

func (s site) must(cmd *cobra.Command, args ...string) (stdout, stderr string) {
	s.t.Helper()
	var out strings.Builder
	status, stderr := clitest.Execute(s.t, cmd, strings.NewReader(""), &out, append(args, "--endpoints", s.endpoint)...)
	require.Zero(s.t, status, stderr)
	return out.String(), stderr
}

func (s site) save() string {
	file := filepath.Join(s.t.TempDir(), "snapshot")
	s.must(NewSnapshot(), "save", file)
	return file
}

func (s site) restore(file string, flags ...string) (stderr string) {
	s.t.Helper()
	stdout, stderr := s.must(NewSnapshot(), append([]string{"restore", file, "--yes"}, flags...)...)
	require.Regexp(s.t, `^restored \d+ keys and \d+ leases, at revision \d+\n$`, stdout)
	return stderr
}

func (s site) create(t client.NewToken) client.Token {
	_, created, err := s.TokenCreate(s.t.Context(), t)
	require.NoError(s.t, err)
	return created
}

// tokens returns the tokens by name, without their ages and with their lifetimes in hours.
func (s site) tokens() map[string]client.Token {
	list, err := s.Tokens(s.t.Context())
	require.NoError(s.t, err)
	byName := map[string]client.Token{}
	for _, t := range list {
		t.Age, t.Remaining = 0, t.Remaining.Round(time.Hour)
		byName[t.Name] = t
	}
	return byName
}

func TestARestoreNamesTheClusterThatItReplaces(t *testing.T) {
	s := newSite(t)
	for i := range 7 {
		_, err := s.Put(t.Context(), fmt.Sprint(i), nil)
		require.NoError(t, err)
	}
	file := s.save() // an empty snapshot would cause a warning
	cluster, err := s.Cluster(t.Context())
	require.NoError(t, err)
	require.Equal(t, fmt.Sprintf("trivet: about to replace cluster %s at %s, which has 7 keys\n", cluster.ID, s.endpoint), s.restore(file))
}

func TestARestoreWithAnUnknownOutcomePrintsAdvice(t *testing.T) {
	s := newSite(t)
	target, err := url.Parse(s.endpoint)
	require.NoError(t, err)
	forward := httputil.NewSingleHostReverseProxy(target)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			_, _ = io.Copy(io.Discard, r.Body)
			panic(http.ErrAbortHandler)
		}
		response := httptest.NewRecorder()
		forward.ServeHTTP(response, r)
		maps.Copy(w.Header(), response.Header())
		w.Header().Del("Content-Length")
		w.WriteHeader(response.Code)
		_, _ = io.WriteString(w, strings.ReplaceAll(response.Body.String(), target.Host, r.Host)) // otherwise discovery would bypass the proxy
	}))
	defer proxy.Close()
	status, stderr := clitest.Execute(t, NewSnapshot(), nil, io.Discard, "restore", s.save(), "--yes", "--endpoints", proxy.URL)
	require.NotZero(t, status)
	require.Contains(t, stderr, "the restore may have been applied: wait until trivet status")
}

func TestTokensAreRestoredOnlyOnRequest(t *testing.T) {
	lost := newSite(t)
	secret, _, err := lost.TokenCreate(t.Context(), client.NewToken{Name: "shop", Metrics: true, Rules: []client.TokenRule{
		{Of: client.RuleOfKeys, All: true, Right: client.RightRead},
		{Of: client.RuleOfKeys, Prefix: "\xff<", Right: client.RightNone},
		{Of: client.RuleOfLocks, Prefix: "\xfe", Right: client.RightWrite},
		{Of: client.RuleOfPools, Prefix: "p/", Right: client.RightRead},
		{Of: client.RuleOfOnePool, Prefix: "carts", Right: client.RightWrite},
		{Of: client.RuleOfIndexes, Prefix: "shop-", Right: client.RightWrite},
		{Of: client.RuleOfEnqueue, Prefix: "mail/", Right: client.RightWrite},
	}})
	require.NoError(t, err)
	_, err = lost.TokenBind(t.Context(), "CN=web", client.NewToken{Name: "web", Admin: true})
	require.NoError(t, err)
	lost.create(client.NewToken{Name: "day", TTL: 24 * time.Hour})
	lost.create(client.NewToken{Name: "hour", TTL: time.Hour})
	lost.create(client.NewToken{Name: "join", Join: true, TTL: 24 * time.Hour})
	file, want := lost.save(), lost.tokens()
	require.NoError(t, os.Chtimes(file, time.Time{}, time.Now().Add(-2*time.Hour))) // a real-time deadline does not depend on this
	delete(want, "join")

	s := newSite(t)
	s.create(client.NewToken{Name: "initial", Admin: true})
	require.Contains(t, s.restore(file), "leaving out 4 API tokens")
	require.Len(t, s.tokens(), 1)
	want["initial"] = s.tokens()["initial"]
	stderr := s.restore(file, "--tokens")
	require.Equal(t, want, s.tokens())
	for _, name := range []string{"shop", "web", "day", "hour"} {
		require.Contains(t, stderr, fmt.Sprintf("\n  %s %q", want[name].ID, name))
	}
	s.must(loadcmd.NewExport(), "shop/", "--token", secret)
	require.NotContains(t, s.restore(file), "token")
}

func TestRestoreDoesNotBringBackRevokedTokens(t *testing.T) {
	lost, target := newSite(t), t.TempDir()
	leaked := lost.create(client.NewToken{Name: "leaked"})
	before, err := lost.Put(t.Context(), "k", nil)
	require.NoError(t, err)
	file := lost.save()
	lost.must(NewBackup(), "--to", target)
	_, err = lost.Delete(t.Context(), "k")
	require.NoError(t, err)
	require.NoError(t, lost.TokenRevoke(t.Context(), leaked.ID))
	lost.create(client.NewToken{Name: "replacement"})
	lost.must(NewBackup(), "--to", target)
	want := lost.tokens()

	require.Contains(t, lost.restore(file, "--tokens"), "leaving out 1 API token that this cluster has revoked")
	require.Equal(t, want, lost.tokens())

	s := newSite(t)
	stdout, _ := s.must(NewRestore(), "--from", target, "--to", fmt.Sprint(before.Revision), "--yes", "--tokens")
	require.Contains(t, stdout, "restored 1 keys")
	require.Equal(t, want, s.tokens())
}

func TestKeysThatExpireOnRestoreCanBeExportedAtThePrintedRevision(t *testing.T) {
	s := newSite(t)
	notice := regexp.MustCompile(`trivet export PREFIX (.*--revision \d+)\n`).FindStringSubmatch(s.restore(overdueSnapshot(t, 1).Name()))
	require.NotNil(t, notice)
	rows, _ := s.must(loadcmd.NewExport(), "a")
	require.Empty(t, rows)
	rows, stderr := s.must(loadcmd.NewExport(), append([]string{"a"}, strings.Fields(notice[1])...)...)
	require.Equal(t, `{"trivet_key":"a","trivet_value":""}`+"\n", rows)
	require.Contains(t, stderr, "left out the expiry time of 1 key")
}

func TestExportReadsAnEarlierRevisionUnlessItIsCompacted(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	var revision uint64
	for _, key := range []string{"a", "b", "c"} {
		put, err := s.Put(ctx, key, []byte(`{"old":"=1"}`), client.WithTTL(time.Hour))
		require.NoError(t, err)
		revision = put.Revision
	}
	_, err := s.Delete(ctx, "b")
	require.NoError(t, err)
	last, err := s.Put(ctx, "d", []byte(`{"new":2}`))
	require.NoError(t, err)
	at := fmt.Sprint(revision)
	status, stderr := clitest.Execute(t, loadcmd.NewExport(), nil, io.Discard, "", "--revision", at, "--endpoints", s.endpoint)
	require.Zero(t, status, stderr)
	require.Contains(t, stderr, "left out 1 expiring key")
	rows, stderr := s.must(loadcmd.NewExport(), "", "--revision", at, "--leased", "--format", "csv")
	require.NotContains(t, rows, "new")
	require.Regexp(t, `\n"a",".+","'=1","1h0m0s real-time"\s+"b",,"'=1",\s+"c",".+","'=1","1h0m0s real-time"\s+$`, rows)
	require.Contains(t, stderr, "left out the expiry time of 1 key ")
	require.Contains(t, stderr, "exported 3 rows at revision "+at)

	require.NoError(t, s.Compact(ctx, last.Revision))
	for _, at := range []string{at, "1000"} {
		var out strings.Builder
		status, stderr := clitest.Execute(t, loadcmd.NewExport(), nil, &out, "", "--revision", at, "--format", "raw-csv", "--columns", "old", "--timeout", "1s", "--endpoints", s.endpoint)
		require.NotZero(t, status)
		require.NotContains(t, stderr, "export again", "that cannot help")
		require.Empty(t, out.String())
	}
}

func TestTheWrongRestoreCommandNamesTheRightOne(t *testing.T) {
	s := newSite(t)
	status, stderr := clitest.Execute(t, NewRestore(), nil, io.Discard, "--from", s.save(), "--yes", "--endpoints", s.endpoint)
	require.NotZero(t, status)
	require.Contains(t, stderr, "use trivet snapshot restore")
	status, stderr = clitest.Execute(t, NewSnapshot(), nil, io.Discard, "restore", t.TempDir(), "--yes", "--endpoints", s.endpoint)
	require.NotZero(t, status)
	require.Contains(t, stderr, "use trivet restore --from")
}
