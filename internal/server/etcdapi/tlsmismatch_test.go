package etcdapi

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
)

func TestCleartextClientOnATLSPortIsRejectedAndLogged(t *testing.T) {
	t.Parallel()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	defer log.Close()
	s := serve(t, Config{TLS: &tls.Config{}, Logger: slog.New(slog.NewTextHandler(log, nil))})

	for range 3 {
		c, err := net.Dial("tcp", s.addr)
		require.NoError(t, err)
		defer c.Close()
		_, err = io.WriteString(c, http2.ClientPreface)
		require.NoError(t, err)
		response, _ := io.ReadAll(c)
		require.Empty(t, response, "gRPC must not take the connection for a good one")
	}
	logged, err := os.ReadFile(log.Name())
	require.NoError(t, err)
	require.Equal(t, 1, strings.Count(string(logged), "use https://"))

	resp, err := http.Post("http://"+s.addr+"/v3/kv/range", "application/json", strings.NewReader(`{"key":"YQ=="}`))
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusUpgradeRequired, resp.StatusCode)
	require.Contains(t, string(body), "use https://")
}

func TestTLSClientOnACleartextPortIsLogged(t *testing.T) {
	t.Parallel()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	defer log.Close()
	s := serve(t, Config{Logger: slog.New(slog.NewTextHandler(log, nil))})
	_, err = tls.Dial("tcp", s.addr, nil)
	require.Error(t, err)
	logged, err := os.ReadFile(log.Name())
	require.NoError(t, err)
	require.Contains(t, string(logged), "use http://")
}
