package blackbox

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestForwardingPreservesRequestAndResponse(t *testing.T) {
	one, two, key := twoRouted(t)
	long := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(long)
	// net/url cannot parse the last two parameters, but a handler may.
	query := "key=" + key + "&echo&c=1;d=2&e=100%"
	for protocol, allow := range map[string]func(*http.Protocols, bool){
		"HTTP/1": (*http.Protocols).SetHTTP1,
		"HTTP/2": (*http.Protocols).SetUnencryptedHTTP2,
	} {
		transport := &http.Transport{Protocols: new(http.Protocols), DisableCompression: true}
		defer transport.CloseIdleConnections()
		allow(transport.Protocols, true)
		for _, c := range []struct {
			path   string
			size   int
			length int64
		}{
			{"/api/a%2Fb", 1, -1},
			{"/a%2Fb|c", 1, 1},
			{"//a", len(long), -1},
			{"/", len(long), int64(len(long))},
		} {
			ask := func(in *routed) (http.Header, string) {
				req, err := http.NewRequestWithContext(t.Context(), "POST", in.url+"/?"+query, bytes.NewReader(long[:c.size]))
				require.NoError(t, err)
				if req.URL.Path = c.path; !strings.HasPrefix(c.path, "//") {
					req.URL.Opaque = c.path
				}
				req.ContentLength, req.Trailer = c.length, http.Header{"Checksum": {"1234"}}
				resp, err := transport.RoundTrip(req)
				require.NoError(t, err)
				defer resp.Body.Close()
				text, err := io.ReadAll(resp.Body)
				require.NoError(t, err)
				resp.Header.Del("Date")
				return resp.Header, string(text)
			}
			wantHeader, want := ask(two)
			require.Contains(t, want, fmt.Sprintf("%s %s?%s [] %x <nil>", two.ID(), c.path, query, sha256.Sum256(long[:c.size])))
			header, text := ask(one)
			assert.Equal(t, want, text, "%s, %v", protocol, c)
			assert.Equal(t, wantHeader, header, "%s, %v", protocol, c)
		}
	}
}

func TestForwardedResponseEncodedTwiceListsBothContentEncodings(t *testing.T) {
	one, _, key := twoRouted(t)
	resp, err := one.send(t, "GET /?encode&key="+key)
	require.NoError(t, err)
	require.Equal(t, []string{"own", "own"}, resp.Header["Content-Encoding"])
}

func TestHTTPUpgradeIsForwardedOnce(t *testing.T) {
	one, two, key := twoRouted(t)
	served := two.served.Load()
	upgrade := func(mode string) *http.Response {
		req, err := http.NewRequestWithContext(t.Context(), "GET", one.url+"/?upgrade="+mode+"&key="+key, nil)
		require.NoError(t, err)
		req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"echo"}}
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		return resp
	}
	resp := upgrade("echo")
	require.Equal(t, http.StatusSwitchingProtocols, resp.StatusCode)
	_, err := io.WriteString(resp.Body.(io.Writer), "x")
	require.NoError(t, err)
	back, err := io.ReadAll(io.LimitReader(resp.Body, 1))
	require.NoError(t, err)
	require.Equal(t, "x", string(back))
	resp.Body.Close()

	resp = upgrade("another")
	resp.Body.Close()
	require.Equal(t, http.StatusBadGateway, resp.StatusCode)
	require.EqualValues(t, 2, two.served.Load()-served)

	resp, err = one.send(t, "GET /?upgrade=echo&key="+key, "Connection: Upgrade", "Upgrade: é")
	require.NoError(t, err)
	require.Equal(t, http.StatusBadRequest, resp.StatusCode)

	_, err = one.send(t, "GET /?gone&upgrade=echo&key="+key, "Connection: Upgrade", "Upgrade: echo")
	require.Error(t, err)
	require.Eventually(t, func() bool { return one.hungUp.Load() == 1 && two.hungUp.Load() == 3 }, 20*time.Second, time.Millisecond)
}
