package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"trivet/cmd/trivet/internal/admincmd"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/certs"
	"trivet/internal/testing/longtest"
	"trivet/internal/testing/testports"
)

// securedSite is a working directory with two sets of certificates: certs for a cluster whose initial member is
// n1, and own from an unrelated CA.
type securedSite struct {
	t     *testing.T
	dir   string
	ports int
}

func newSecuredSite(t *testing.T) *securedSite {
	t.Parallel()
	s := &securedSite{t, t.TempDir(), testports.Block(t)}
	s.must("cert init n1=" + s.api(1))
	s.must("cert init --dir own x=127.0.0.1")
	return s
}

func (s *securedSite) api(n int) string { return fmt.Sprint("127.0.0.1:", s.ports+n) }

func (s *securedSite) path(name string) string { return filepath.Join(s.dir, name) }

// run runs trivet with line split into arguments, and returns its combined output.
func (s *securedSite) run(line string) (string, error) {
	cmd := exec.CommandContext(s.t.Context(), "trivet", strings.Fields(line)...)
	cmd.Dir, cmd.Env = s.dir, []string{"TRIVET_CERTS=certs/admin", "TRIVET_TIMEOUT=30s"}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s *securedSite) must(line string) string {
	s.t.Helper()
	out, err := s.run(line)
	require.NoError(s.t, err, out)
	return strings.TrimSpace(out)
}

func (s *securedSite) refuses(line, why string) {
	s.t.Helper()
	out, err := s.run(line)
	require.Error(s.t, err, out)
	require.Contains(s.t, out, why)
}

func (s *securedSite) write(name, text string) {
	require.NoError(s.t, os.WriteFile(s.path(name), []byte(text), 0o600))
}

// serveLine returns the command line of member n. n1 bootstraps, and the others join it with the token in the
// file t.
func (s *securedSite) serveLine(n int, flags string) string {
	peer := fmt.Sprint("127.0.0.1:", s.ports+4+n)
	begin := "--initial-cluster n1=" + peer
	if n > 1 {
		begin = "--join-token-file t --join https://" + s.api(1)
	}
	return fmt.Sprintf("serve --id n%[1]d --data data/n%[1]d --certs certs/n%[1]d --api %s --peer %s %s %s", n, s.api(n), peer, begin, flags)
}

func (s *securedSite) serve(n int, flags string) *process {
	s.t.Helper()
	p := startProcess(s.t, s.dir, []string{}, strings.Fields(s.serveLine(n, flags))...)
	s.t.Cleanup(p.stop)
	require.NoError(s.t, p.await("listening"))
	return p
}

// age replaces a directory's API certificate with an expired one, issued a year ago by the CA in signer.
func (s *securedSite) age(dir, signer string) {
	aged, err := certs.Open(s.path(dir), "")
	require.NoError(s.t, err)
	with, err := certs.Open(s.path(signer), "")
	require.NoError(s.t, err)
	aged.CA = with.CA
	_, err = aged.Renew(nil, time.Now().AddDate(-1, 0, 0))
	require.NoError(s.t, err)
}

// A voter renews its own expired certificate. A replica needs a voter for that, and must wait if it starts
// first.
func TestMembersStartWithExpiredCertificates(t *testing.T) {
	longtest.Skip(t)
	s := newSecuredSite(t)
	voter := s.serve(1, "")
	s.must("put k v")
	s.write("t", s.must("token join"))
	replica := s.serve(2, "--role replica")
	require.Equal(t, "v", s.must("get k --endpoints "+s.api(2)))
	for _, p := range []*process{replica, voter} {
		p.Kill()
	}
	s.age("certs/n1", "certs/n1")
	s.age("certs/n2", "certs/n1")

	replica = s.serve(2, "--role replica")
	s.refuses("get k --endpoints "+s.api(2), "the member's certificate expired")
	s.serve(1, "")
	require.NoError(t, replica.await("a new certificate is in use"))
	require.Contains(t, replica.Output(), "clients cannot connect until")
	require.NotContains(t, replica.Output(), "has no ca.key")
	for n := 1; n <= 2; n++ {
		require.Equal(t, "v", s.must("get k --endpoints "+s.api(n)))
	}
}

func TestAMemberServesAndJoinsWithACustomAPICertificate(t *testing.T) {
	s := newSecuredSite(t)
	s.refuses("cert init --dir= n1=127.0.0.1", "the value is empty")
	s.refuses("cert renew own/x --authority=", "the value is empty")
	const own = "--tls-cert own/x/api.crt --tls-key own/x/api.key"
	s.refuses(s.serveLine(1, "--tls-cert own/x/api.crt --tls-key own/x/member.key"), "do not match")
	s.age("own/x", "own/x")
	s.refuses(s.serveLine(1, own), "set the clock, or renew the certificate")
	s.must("cert renew own/x")
	chain, err := os.ReadFile(s.path("own/x/api.crt"))
	require.NoError(t, err)
	leaf, _ := pem.Decode(chain)
	s.write("own/x/api.crt", string(pem.EncodeToMemory(leaf))) // the leaf alone, as is common
	s.serve(1, own)
	s.must("put k v --ca own/x/ca.crt")
	s.refuses("get k", "a CA that this client does not trust")

	note, token, _ := strings.Cut(s.must("token join --ca own/x/ca.crt"), "\n")
	require.Contains(t, note, "--join must name a member with that certificate")
	s.write("t", token)
	s.serve(2, "")
	require.Equal(t, "v", s.must("get k --endpoints "+s.api(2)))
}

// A join token pins the highest verified certificate that the member sends, with a note unless that is the
// cluster's CA.
func TestJoinTokenPinsTheHighestVerifiedCertificate(t *testing.T) {
	cert := func(name string) *x509.Certificate {
		return &x509.Certificate{Raw: []byte(name), Subject: pkix.Name{CommonName: name}}
	}
	leaf, between, root, own := cert("leaf"), cert("Example R3"), cert("Example Root"), cert("Trivet CA 1f")
	for _, c := range []struct {
		sent, verified []*x509.Certificate
		names          *x509.Certificate
		note           string
	}{
		{[]*x509.Certificate{leaf, own}, []*x509.Certificate{leaf, own}, own, "^$"},
		{[]*x509.Certificate{leaf, between}, []*x509.Certificate{leaf, between, root}, between, "any server with a certificate from that CA"},
		{[]*x509.Certificate{leaf, own}, []*x509.Certificate{leaf, root}, leaf, "that certificate"},
	} {
		var note strings.Builder
		token, err := admincmd.JoinTokenFor(&tls.ConnectionState{PeerCertificates: c.sent, VerifiedChains: [][]*x509.Certificate{c.verified}}, "secret", &note)
		require.NoError(t, err)
		require.Equal(t, certs.JoinToken(c.names, "secret"), token)
		require.Regexp(t, c.note, note.String())
	}
}

func TestClientCARequiresClientCertificates(t *testing.T) {
	longtest.Skip(t)
	s := newSecuredSite(t)
	const shown = " --client-cert own/x/member.crt --client-key own/x/member.key"
	first := s.serve(1, "--client-ca own/x/ca.crt")
	s.must("put k v" + shown)
	s.refuses("get k", "--client-cert")
	require.NoError(t, first.await("a client presented no certificate signed by the client CA"))
	s.refuses("get k --client-cert certs/n1/member.crt --client-key certs/n1/member.key", "requires a client certificate")
	s.refuses("get k --client-cert own/x/member.crt", "must be used together")
	s.write("t", s.must("token join"+shown))
	joined := s.serve(2, shown)
	require.Equal(t, "v", s.must("get k --endpoints "+s.api(2)))

	joined.Kill()
	require.NoError(t, os.Remove(s.path("certs/n2/ca.key")))
	joined = s.serve(2, "--client-cert gone --client-key gone")
	require.Equal(t, "v", s.must("get k --endpoints "+s.api(2)))
	require.NoError(t, poll(func() bool { return strings.Contains(joined.Output(), "has no ca.key") }))
}

// A long-running command presents the current contents of its certificate files.
func TestClientCertificateIsReloaded(t *testing.T) {
	s := newSecuredSite(t)
	files := connect.ClientCertificate{Cert: s.path("own/x/api.crt"), Key: s.path("own/x/api.key")}
	first, err := files.Read()
	require.NoError(t, err)
	get := files.Follow(first)
	shown := func() []byte {
		cert, err := get(&tls.CertificateRequestInfo{Version: tls.VersionTLS13, SignatureSchemes: []tls.SignatureScheme{tls.ECDSAWithP256AndSHA256, tls.Ed25519}})
		require.NoError(t, err)
		return cert.Certificate[0]
	}
	s.must("cert renew own/x")
	renewed := shown()
	require.NotEqual(t, first.Certificate[0], renewed)
	s.age("own/x", "own/x")
	require.Equal(t, renewed, shown(), "not one that has ended")
	s.write("own/x/api.crt", "half written")
	require.Equal(t, renewed, shown())
	require.NoError(t, os.Remove(files.Cert))
	require.NoError(t, syscall.Mkfifo(files.Cert, 0o600))
	require.Equal(t, renewed, shown(), "without waiting for a pipe")
}

// After tokens are created, used, rejected and revoked, no member's files or output contain their secrets.
func TestTokenSecretsAreNeverStoredOrLogged(t *testing.T) {
	s := newSecuredSite(t)
	const verbose = "--log-level debug --audit-log -"
	members := []*process{s.serve(1, verbose)}
	s.must("put k v")
	admin, err := connect.ReadWord(s.path("certs/admin/token"))
	require.NoError(t, err)
	foreignToken, err := connect.ReadWord(s.path("own/admin/token"))
	require.NoError(t, err)
	join, app := s.must("token join"), s.must("token create shop-front --write app/")
	s.write("t", join)
	s.write("app", app)
	members = append(members, s.serve(2, verbose))
	s.must("put app/k v --token-file app --endpoints " + s.api(2))

	var seen strings.Builder
	seen.WriteString(s.must("snapshot save data/backup") + s.must("token list --json"))
	for _, line := range []string{"put k v --token-file app", "get k --token-file own/admin/token", "token revoke " + app, "get app/k --token-file app"} {
		out, _ := s.run(line)
		seen.WriteString(out)
	}
	roots, err := certs.ReadPool(s.path("certs/admin/ca.crt"))
	require.NoError(t, err)
	scrape, err := http.NewRequest("GET", "https://"+s.api(1)+"/metrics", nil)
	require.NoError(t, err)
	scrape.Header.Set("Authorization", "Bearer "+admin)
	resp, err := (&http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}).RoundTrip(scrape)
	require.NoError(t, err)
	defer resp.Body.Close()
	_, err = io.Copy(&seen, resp.Body)
	require.NoError(t, err)
	for _, p := range members {
		p.Kill()
		seen.WriteString(p.Output())
	}
	told := seen.Len()
	require.NoError(t, filepath.WalkDir(s.path("data"), func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = io.Copy(&seen, io.LimitReader(f, 1<<20)) // the rest of a log segment is zeros
		return err
	}))

	backup, err := os.ReadFile(s.path("data/backup"))
	require.NoError(t, err)
	const zstdMagic = "\x28\xb5\x2f\xfd"
	unpacked, err := zstd.NewReader(bytes.NewReader(backup[bytes.Index(backup, []byte(zstdMagic)):]))
	require.NoError(t, err)
	defer unpacked.Close()
	records, _ := io.ReadAll(unpacked) // the decoder rejects the trailer after the last frame
	require.Contains(t, string(records), "app/k", "the backup can be searched")
	seen.Write(records)

	all := seen.String()
	for _, there := range []string{"trivet_state_level", `"path":"/v1/tokens"`, "lacks: write", "is revoked", "has no token"} {
		require.True(t, strings.Contains(all[:told], there), there)
	}
	require.True(t, strings.Contains(all[told:], "shop-front"), "the files can be searched")
	for name, token := range map[string]string{"admin": admin, "stranger": foreignToken, "join": join, "app": app} {
		secret := token[strings.LastIndex(token, ".")+1:]
		raw, err := base64.RawURLEncoding.DecodeString(secret)
		require.NoError(t, err)
		require.False(t, strings.Contains(all, secret) || strings.Contains(all, string(raw)), name)
	}
}
