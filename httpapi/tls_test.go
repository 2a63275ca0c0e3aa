package httpapi

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/certs"
	"trivet/internal/tlsconn"
)

// withTLS returns a certificate for 127.0.0.1, and how callers check it.
func withTLS(t testing.TB) (server, caller *tls.Config) {
	t.Helper()
	dir := t.TempDir() + "/certs"
	require.NoError(t, certs.Init(dir, []certs.Host{{ID: "n1", Names: []string{"127.0.0.1"}}}, time.Now()))
	memberDir, err := certs.Open(dir+"/n1", "n1")
	require.NoError(t, err)
	api, err := memberDir.API(nil)
	require.NoError(t, err)
	return &tls.Config{GetCertificate: api.GetCertificate}, &tls.Config{RootCAs: memberDir.CA.Pool()}
}

// Everything that is served in plain HTTP is served over TLS too: requests on the fast path, those of net/http,
// and HTTP/2.
func TestAPIIsServedOverTLS(t *testing.T) {
	server, caller := withTLS(t)
	node := newSoloNode()
	d := openDoor(t, node, Config{TLS: server})
	for _, proto := range []string{"HTTP/1.1", "HTTP/2.0"} {
		transport := &http.Transport{TLSClientConfig: caller.Clone(), ForceAttemptHTTP2: proto == "HTTP/2.0"}
		c := &http.Client{Transport: transport}
		defer transport.CloseIdleConnections()
		do := func(method, path, body string) response {
			req, err := http.NewRequest(method, "https://"+d.addr+path, strings.NewReader(body))
			require.NoError(t, err)
			resp, err := c.Do(req)
			require.NoError(t, err)
			require.Equal(t, proto, resp.Proto)
			return d.read(method, resp)
		}
		long := string(make([]byte, 100_000))
		require.Less(t, do("PUT", "/v1/kv/a", long).status, 300)
		require.Equal(t, long, do("GET", "/v1/kv/a", "").body)
		require.Equal(t, 200, do("GET", "/v1/status", "").status)
		require.Equal(t, 200, do("GET", "/v1/kv/a", "").status)
		require.Contains(t, do("GET", "/v1/watch?prefix=a&initial=true&follow=false", "").body, `"synced"`)
	}
}

// A client that uses the wrong scheme gets a readable HTTP error.
func TestUsingTheWrongURLSchemeGetsAnErrorNamingTheRightOne(t *testing.T) {
	server, caller := withTLS(t)
	plain, closed := openDoor(t, newSoloNode(), Config{}), openDoor(t, newSoloNode(), Config{TLS: server})
	r := closed.do("GET", "/v1/kv/a", "")
	require.Equal(t, 426, r.status)
	require.Contains(t, r.body, "use https:// instead of http://")

	var h2c http.Protocols
	h2c.SetUnencryptedHTTP2(true)
	for proto, protocols := range map[string]*http.Protocols{"HTTP/1.1": nil, "HTTP/2.0": &h2c} {
		c := &http.Client{Transport: &http.Transport{Protocols: protocols, DisableKeepAlives: true}}
		for _, size := range []int{0, 30_000} { // more than TLS has read when its handshake fails
			resp, err := c.Post("http://"+closed.addr+"/v1/txn?"+strings.Repeat("x", size/10), "text/plain", strings.NewReader(strings.Repeat("v", size)))
			require.NoError(t, err)
			body, err := io.ReadAll(resp.Body)
			require.NoError(t, err)
			require.NoError(t, resp.Body.Close())
			require.Equal(t, proto, resp.Proto)
			require.Equal(t, 426, resp.StatusCode)
			require.Contains(t, string(body), "use https:// instead of http://")
		}
	}

	c := &http.Client{Transport: &http.Transport{TLSClientConfig: caller}}
	_, err := c.Get("https://" + plain.addr + "/v1/kv/a")
	require.ErrorContains(t, err, "server gave HTTP response to HTTPS client")
	nc, err := net.Dial("tcp", plain.addr)
	require.NoError(t, err)
	defer nc.Close()
	_, err = nc.Write([]byte{0x16, 3, 1, 0, 5, 1, 2, 3, 4, 5})
	require.NoError(t, err)
	received, err := io.ReadAll(nc)
	require.NoError(t, err)
	require.Contains(t, string(received), "use http:// instead of https://")
}

// With TLS 1.3, a client sends its request before it learns that it needs a certificate. It must still get the
// alert, which tells it that nothing was executed.
func TestClientWithoutACertificateGetsATLSAlertAfterSendingData(t *testing.T) {
	server, caller := withTLS(t)
	server.ClientAuth, server.ClientCAs = tls.RequireAndVerifyClientCert, caller.RootCAs
	d := openDoor(t, newSoloNode(), Config{TLS: server})
	c, err := tls.Dial("tcp", d.addr, caller)
	require.NoError(t, err)
	defer c.Close()
	require.NoError(t, c.NetConn().(*net.TCPConn).SetWriteBuffer(4<<10)) // so that the server has to read it
	_, err = c.Write(make([]byte, 2<<20))
	require.NoError(t, err)
	_, err = c.Read(make([]byte, 1))
	require.True(t, tlsconn.AsksForCertificate(err), "%v", err)
}

type fixedCertificate struct{ certificate *tls.Certificate }

func (f fixedCertificate) Certificate() *tls.Certificate { return f.certificate }

func TestCertificateExpiryIsAMetric(t *testing.T) {
	const name = "trivet_certificate_expiry_timestamp_seconds"
	ending := fixedCertificate{&tls.Certificate{Leaf: &x509.Certificate{NotAfter: time.Unix(1_800_000_000, 0)}}}
	require.EqualValues(t, 1_800_000_000, scrape(t, "http://"+openDoor(t, newSoloNode(), Config{Certificate: ending}).addr)[name])
	require.NotContains(t, scrape(t, "http://"+openDoor(t, newSoloNode(), Config{}).addr), name)
}
