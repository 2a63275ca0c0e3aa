package admincmd

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/cmd/trivet/internal/cli"
)

func TestReadyTrustsTheLocalMembersOwnCertificate(t *testing.T) {
	// serve starts a member with a self-signed certificate, and returns its address and the certificate's file.
	serve := func(template x509.Certificate) (api, file string) {
		public, private, err := ed25519.GenerateKey(nil)
		require.NoError(t, err)
		der, err := x509.CreateCertificate(rand.Reader, &template, &template, public, private)
		require.NoError(t, err)
		file = filepath.Join(t.TempDir(), "tls.crt")
		require.NoError(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
		member := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"ready":true}`) }))
		member.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}}
		member.StartTLS()
		t.Cleanup(member.Close)
		return member.Listener.Addr().String(), file
	}
	ready := func(variable string, args ...string) error {
		t.Setenv("TRIVET_TLS_CERT", variable)
		cmd := NewReady()
		cmd.SetOut(io.Discard)
		cmd.SetContext(t.Context())
		require.NoError(t, cmd.ParseFlags(args))
		require.NoError(t, cli.ApplyEnv(cmd))
		return cmd.RunE(cmd, nil)
	}
	tomorrow := time.Now().Add(24 * time.Hour)
	named, namedFile := serve(x509.Certificate{DNSNames: []string{"kv.example.com"}, NotAfter: tomorrow})
	local, localFile := serve(x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: tomorrow})
	expired, expiredFile := serve(x509.Certificate{NotAfter: time.Now().Add(-time.Hour)})

	require.NoError(t, ready(namedFile, "--api", named))
	require.NoError(t, ready(namedFile, "--api", named, "--ca", localFile))
	require.NoError(t, ready(namedFile, "--api", local, "--ca", localFile), "the member has not been restarted yet")
	require.NoError(t, ready("missing", "--api", local, "--ca", localFile))
	require.ErrorContains(t, ready("", "--api", local, "--tls-cert", "missing"), "--tls-cert")
	require.Error(t, ready(namedFile, "--api", local), "any other certificate needs a CA")
	require.Error(t, ready(localFile, "--api", named, "--ca", namedFile), "and it must cover the address")
	require.ErrorContains(t, ready(expiredFile, "--api", expired), "expired")
}
