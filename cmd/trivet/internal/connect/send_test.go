package connect

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"trivet/client"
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
