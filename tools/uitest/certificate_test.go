package uitest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// withClientCertificate restarts the only member so that it requires a client certificate, and returns the URL of a
// proxy that presents one. Chromium itself would take it only from the system's store. The second result is the
// certificate's flags for the CLI.
func (c *cluster) withClientCertificate(commonName string) (front string, flags []string) {
	t := c.t
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: commonName}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
	}
	certDER, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	certFile, keyFile := filepath.Join(t.TempDir(), "client.crt"), filepath.Join(t.TempDir(), "client.key")
	require.NoError(t, os.WriteFile(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER}), 0o600))
	require.NoError(t, os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), 0o600))
	flags = []string{"--client-cert", certFile, "--client-key", keyFile}

	m := c.Member("n1")
	m.Kill()
	m.Args = []string{"--client-ca", certFile}
	require.NoError(t, m.Start(t.Context()))
	c.cli(append([]string{"ready", "--wait", patience.String()}, flags...)...)

	config, _, err := c.Credentials()
	require.NoError(t, err)
	config.Certificates = []tls.Certificate{{Certificate: [][]byte{certDER}, PrivateKey: key}}
	member, err := url.Parse(c.url(1))
	require.NoError(t, err)
	proxy := httputil.NewSingleHostReverseProxy(member)
	proxy.Transport = &http.Transport{TLSClientConfig: config}
	server := httptest.NewTLSServer(proxy)
	t.Cleanup(server.Close)
	return server.URL, flags
}

func TestACertificateGetsThePagesOfItsToken(t *testing.T) {
	t.Parallel()
	c := startSecured(t, 1)
	c.do("PUT", "/v1/kv/team/a", "one")
	front, flags := c.withClientCertificate("team")
	bind := append([]string{"token", "create", "team", "--certificate", "CN=team"}, flags...)
	c.cli(append(bind, "--write", "team/")...)

	p := open(t, front+"/ui/keys")
	p.says("team · via n1", "read and write", "1 key")
	require.NotContains(t, p.text(), "Sign out")
	p.shoot("certificate")
	c.cli(append(bind, "--replace", "--read", "team/")...)
	p.says("read-only")
	p.run(`document.querySelector('nav [data-page=leases]').click()`)
	p.says("requires an admin token")
}
