package migratecmd

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEtcdConnectionErrorsAreExplained(t *testing.T) {
	start := func(config *tls.Config) *httptest.Server {
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		s.Config.ErrorLog = log.New(io.Discard, "", 0)
		if s.TLS = config; config != nil {
			s.StartTLS()
		} else {
			s.Start()
		}
		t.Cleanup(s.Close)
		return s
	}
	plain, secured, asking := start(nil), start(&tls.Config{}), start(&tls.Config{ClientAuth: tls.RequireAnyClientCert})
	trusting := &tls.Config{RootCAs: x509.NewCertPool()}
	trusting.RootCAs.AddCert(secured.Certificate())

	diagnose := func(endpoint string, config *tls.Config) string {
		return (&migrateFlags{etcdConfig: config}).toEtcd().diagnose(t.Context(), endpoint)
	}
	require.Empty(t, diagnose("unix:///etcd.socket", nil))
	require.Empty(t, diagnose(plain.URL, nil))
	require.Empty(t, diagnose(strings.TrimPrefix(secured.URL, "https://"), trusting))
	require.Contains(t, diagnose(strings.Replace(plain.URL, "http", "https", 1), trusting), "use http://")
	require.Contains(t, diagnose(strings.Replace(secured.URL, "https", "http", 1), nil), "use https://")
	require.Contains(t, diagnose(secured.URL, &tls.Config{RootCAs: x509.NewCertPool()}), "--etcd-ca")
	require.Contains(t, diagnose(asking.URL, trusting), "--etcd-cert")
}
