package connect

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/access"
)

// fixedMember starts a server that is healthy and gives one response to every write.
func fixedMember(t *testing.T, status int, contentType, body string) (url string) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			w.Header().Set("Content-Type", contentType)
			w.Header().Set("Content-Length", strconv.Itoa(len(body)))
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		}
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func flagsFor(t *testing.T, endpoints ...string) *Flags {
	cmd := &cobra.Command{}
	cmd.SetContext(t.Context())
	f := AddClusterFlags(cmd)
	require.NoError(t, cmd.Flags().Set("endpoints", strings.Join(endpoints, ",")))
	f.Timeout = time.Minute
	return f
}

func TestSendPrefersAHealthyMemberToAHungOne(t *testing.T) {
	hung, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer hung.Close()
	healthy := fixedMember(t, http.StatusConflict, "application/problem+json", `{"status":409,"code":"member_conflict","outcome":"not_applied","retryable":false}`)
	for _, endpoints := range [][]string{{healthy, hung.Addr().String()}, {hung.Addr().String(), healthy}} {
		_, err = flagsFor(t, endpoints...).Send(client.JSONRequest{Method: http.MethodDelete, Path: "/v1/cluster/members/n2", Idempotent: true})
		require.ErrorContains(t, err, "member_conflict")
		require.NotErrorIs(t, err, client.ErrUnknown, "%v; healthy: %s", endpoints, healthy)
	}
}

func TestAChildGetsAnEndpointWithoutASchemeEvenIfThereIsNoToken(t *testing.T) {
	f := flagsFor(t, "127.0.0.1:1")
	_, _, end, err := f.Open(f.Cmd, false)
	require.NoError(t, err)
	defer end()
	require.Equal(t, []string{"127.0.0.1:1"}, f.ClientEndpoints())
}

func TestAnEndpointMayHaveAPathPrefixButNoRoute(t *testing.T) {
	for endpoint, want := range map[string]string{"a/proxy": "https://a:7071/proxy", "a/v1/kv": "", "https://a/v1/kv/app": ""} {
		f := flagsFor(t, endpoint)
		require.NoError(t, f.LoadCredentials())
		f.TLS = new(tls.Config)
		if err := f.Check(); want == "" {
			require.ErrorContains(t, err, "/v1/kv is a route")
		} else {
			require.NoError(t, err)
			require.Equal(t, []string{want}, f.Endpoints)
		}
	}
}

func TestAnEndpointWithoutASchemeGetsNoTokenOverPlainHTTP(t *testing.T) {
	var shown atomic.Int32
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			shown.Add(1)
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, "{}")
	}))
	defer member.Close()
	for endpoint, want := range map[string]int32{member.Listener.Addr().String(): 0, member.URL: 4} {
		f := flagsFor(t, endpoint)
		f.Token, _ = access.Secret([32]byte{1})
		for range 2 { // the first call replaces f.Endpoints with URLs
			_, err := f.Send(client.JSONRequest{Method: http.MethodGet, Path: "/v1/status"})
			require.NoError(t, err)
			_, _, err = NewRawClient(f.Credentials).Do(t.Context(), http.MethodGet, f.Endpoints[0]+"/v1/status", nil)
			require.NoError(t, err)
		}
		require.Equal(t, want, shown.Swap(0), endpoint)
		require.Equal(t, []string{endpoint}, f.ClientEndpoints())
	}
}
