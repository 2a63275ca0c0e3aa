package blackbox

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/certs"
)

// Whatever is wrong between the client's TLS and a node's, every call fails at once and says what to do.
// Nothing was applied.
func TestTLSErrorsSayWhatToDo(t *testing.T) {
	ca, err := certs.NewAuthority(time.Now().Add(-1000 * 24 * time.Hour))
	require.NoError(t, err)
	start := func(names []string, signed time.Time, change func(*tls.Config)) string {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		require.NoError(t, err)
		cert, err := ca.SignAPI("n1", names, key.Public(), signed)
		require.NoError(t, err)
		srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			resp := agreeable(r)
			w.Header().Set("Content-Type", resp.Header.Get("Content-Type"))
			_, _ = io.Copy(w, resp.Body)
		}))
		srv.Config.ErrorLog = log.New(io.Discard, "", 0)
		srv.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{cert.Raw}, PrivateKey: key}}}
		if change != nil {
			change(srv.TLS)
		}
		srv.StartTLS()
		t.Cleanup(srv.Close)
		return srv.URL
	}
	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()
	here, trusted := []string{"127.0.0.1"}, &tls.Config{RootCAs: ca.Pool()}
	for _, tt := range []struct {
		name, url string
		tls       *tls.Config
		says      string
	}{
		{"another CA", start(here, time.Now(), nil), nil,
			"the member's certificate is signed by a CA that this client does not trust: provide the cluster's ca.crt, or the CA of the member's --tls-cert (trivet --ca, or Config.TLS in Go)"},
		{"ended", start(here, time.Now().Add(-200*24*time.Hour), nil), trusted, "the member's certificate expired on "},
		{"not valid yet", start(here, time.Now().Add(100*24*time.Hour), nil), trusted, "correct this machine's clock or the member's"},
		{"another host", start([]string{"n1.example", "10.0.0.1"}, time.Now(), nil), trusted,
			"the member's certificate is for n1.example, 10.0.0.1, and not for 127.0.0.1: use one of those names in the endpoint, or start the member with --allow-host 127.0.0.1"},
		{"plain HTTP", "https" + plain.URL[len("http"):], trusted, "the member serves plain HTTP: use http:// in the endpoint"},
		{"callers need certificates", start(here, time.Now(), func(c *tls.Config) { c.ClientAuth, c.ClientCAs = tls.RequireAndVerifyClientCert, ca.Pool() }), trusted,
			"the member requires a client certificate"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := open(t, client.Config{Endpoints: []string{tt.url}, TLS: tt.tls, DisableDiscovery: true})
			check := func(err error) {
				t.Helper()
				require.ErrorContains(t, requireError(t, err, client.NotApplied, client.ErrUnavailable), tt.says)
			}
			_, err := c.Get(t.Context(), "k")
			t.Log(err)
			check(err)
			_, err = c.Put(t.Context(), "k", nil)
			check(err)
			_, err = c.Put(t.Context(), "k", nil, client.WithIdempotencyKey("one"))
			check(err)
			for _, err := range c.Watch(t.Context(), client.All()) {
				check(err)
			}
		})
	}
}
