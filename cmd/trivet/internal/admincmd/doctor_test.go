package admincmd

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/doctor"
	"trivet/internal/certs"
)

func TestDoctorBlamesOnlyTheMemberThatHangs(t *testing.T) {
	hangs, err := net.Listen("tcp", "127.0.0.1:0") // accepts connections but never responds
	require.NoError(t, err)
	defer hangs.Close()
	var well *httptest.Server
	well = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/status":
			fmt.Fprint(w, `{"node":"n1","cluster":"c","leader":"n1","version":"v1","bytes":1}`)
		case "/readyz":
			fmt.Fprint(w, `{"ready":true}`)
		case "/v1/cluster":
			fmt.Fprintf(w, `{"members":[{"id":"n1","role":"voter","api":%q,"peer":%q},{"id":"n2","role":"voter","api":"http://%s","peer":%[3]q}]}`,
				well.URL, well.Listener.Addr(), hangs.Addr())
		}
	}))
	defer well.Close()

	findings, _ := examineCluster(t.Context(), connect.NewRawClient(connect.Credentials{}), []string{well.URL}, 2*time.Second)
	levels := map[string]doctor.Level{}
	for _, f := range findings {
		levels[f.What] = f.Level
	}
	require.Equal(t, doctor.OK, levels["member n1"], findings)
	require.Equal(t, doctor.Problem, levels["member n2"], findings)
}

func TestDoctorExplainsConnectionAndCertificateProblems(t *testing.T) {
	const day = 24 * time.Hour
	ca, err := certs.NewAuthority(time.Now().Add(-365 * day))
	require.NoError(t, err)
	member := func(lifetime, remaining time.Duration, status int, body string) string {
		_, key, err := certs.Request("n", nil)
		require.NoError(t, err)
		expiry := time.Now().Add(remaining)
		template := &x509.Certificate{NotBefore: expiry.Add(-lifetime), NotAfter: expiry, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
		cert, err := x509.CreateCertificate(rand.Reader, template, ca.Cert, key.Public(), ca.Key)
		require.NoError(t, err)
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		}))
		s.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: key}}}
		s.Config.ErrorLog = log.New(io.Discard, "", 0)
		s.StartTLS()
		t.Cleanup(s.Close)
		return s.URL
	}
	const ready = `{"ready":true,"node":"n1","cluster":"c","leader":"n1","version":"v1"}`
	healthy, expired := member(certs.APILifetime, 30*day, 200, ready), member(certs.APILifetime, -day, 200, ready)
	for _, c := range []struct {
		endpoints []string
		says      string
	}{
		{[]string{healthy}, `ok +certificates`},
		{[]string{member(certs.APILifetime, day, 200, ready)}, `warning +certificate of n1 +expires in 24h.*\n.*ca\.key`},
		{[]string{member(day, 7*time.Hour, 200, ready)}, `ok +certificates`}, // not reported: a third of its lifetime remains, so it is about to be renewed
		{[]string{member(day, time.Hour, 200, ready)}, `warning +certificate of n1 +expires in 1h`},
		{[]string{expired}, `problem +connection to .*certificate expired`},
		{[]string{healthy, expired}, `problem +connection to .*certificate expired`},
		{[]string{member(certs.APILifetime, 30*day, 401, `{"code":"unauthenticated","detail":"unknown token"}`)}, `problem +connection to .*unknown token\n.*--token-file`},
	} {
		client := connect.NewRawClient(connect.Credentials{TLS: &tls.Config{RootCAs: ca.Pool()}})
		findings, _ := examineCluster(t.Context(), client, c.endpoints, time.Minute)
		var out strings.Builder
		require.NoError(t, printFindings(&out, findings))
		require.Regexp(t, c.says, out.String())
		require.NotContains(t, out.String(), "--endpoints")
	}
}
