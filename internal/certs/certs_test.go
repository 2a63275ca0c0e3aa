package certs

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"trivet/internal/access"
)

var now = time.Date(2026, 5, 6, 7, 8, 9, 0, time.UTC)

func newCluster(t testing.TB) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "certs")
	require.NoError(t, Init(dir, []Host{
		{ID: "n1", Names: []string{"10.0.0.1", "N1.example."}, API: "https://10.0.0.1:7071"},
		{ID: "n2", Names: []string{"fd00::2"}, API: "https://[fd00::2]:7071"},
	}, now))
	return dir
}

func open(t testing.TB, dir, id string) *MemberDir {
	t.Helper()
	f, err := Open(filepath.Join(dir, id), id)
	require.NoError(t, err)
	return f
}

func TestInitCreatesMemberAndAdminDirectories(t *testing.T) {
	dir := newCluster(t)
	n1, n2 := open(t, dir, "n1"), open(t, dir, "n2")
	require.Equal(t, n1.CA.Cert, n2.CA.Cert)
	require.Equal(t, "n1", MemberID(n1.Member.Leaf))
	require.True(t, n1.Member.Leaf.NotAfter.Year() == 9999 && n1.CA.Cert.NotAfter.Year() == 9999)
	api, err := ReadCert(n1.path(apiCertFile))
	require.NoError(t, err)
	require.Equal(t, []string{"n1.example", "10.0.0.1"}, Names(api))
	require.Empty(t, MemberID(api))
	require.True(t, now.Add(APILifetime).Equal(api.NotAfter))

	// Every member has the first token's hash, and only the admin has its secret.
	text, err := os.ReadFile(filepath.Join(dir, "admin", TokenFile))
	require.NoError(t, err)
	_, hash, err := access.ParseSecret(string(text[:len(text)-1]))
	require.NoError(t, err)
	first, err := n2.FirstToken()
	require.NoError(t, err)
	require.Equal(t, hash[:], first)

	require.ErrorContains(t, Init(dir, []Host{{ID: "n1"}}, now), "is not empty")
}

// Each error names the file and a remedy.
func TestInvalidDirectoryErrorsNameTheFileAndARemedy(t *testing.T) {
	for says, harm := range map[string]func(t *testing.T, dir string){
		"is incomplete, it has no ca.crt: copy it again": func(t *testing.T, dir string) {
			require.NoError(t, os.Remove(dir+"/n1/ca.crt"))
		},
		"does not exist: initial members": func(t *testing.T, dir string) {
			require.NoError(t, os.RemoveAll(dir+"/n1"))
		},
		"is a client's directory: a member needs its own": func(t *testing.T, dir string) {
			require.NoError(t, os.RemoveAll(dir+"/n1"))
			require.NoError(t, os.Rename(dir+"/admin", dir+"/n1"))
		},
		"contains the directories of all members: specify": func(t *testing.T, dir string) {
			require.NoError(t, os.Rename(dir+"/n1", dir+"/other"))
			require.NoError(t, os.Mkdir(dir+"/n1", 0o700))
			require.NoError(t, os.Rename(dir+"/other", dir+"/n1/n1"))
		},
		"/n1; if it may have been exposed, remove the member and add it again": func(t *testing.T, dir string) {
			require.NoError(t, os.Chmod(dir+"/n1/member.key", 0o660))
		},
		"/n1; if it may have been exposed, the cluster needs a new CA": func(t *testing.T, dir string) {
			require.NoError(t, os.Chmod(dir+"/n1/member.key", 0o644))
			require.NoError(t, os.Chmod(dir+"/n1/ca.key", 0o644))
		},
		"member.key is readable by other users": func(t *testing.T, dir string) {
			require.NoError(t, os.Chmod(dir+"/n1/member.key", 0o660))
		},
		"do not match": func(t *testing.T, dir string) {
			require.NoError(t, os.Rename(dir+"/n2/member.key", dir+"/n1/member.key"))
		},
		"the directory of member n2, and this is n1": func(t *testing.T, dir string) {
			require.NoError(t, os.RemoveAll(dir+"/n1"))
			require.NoError(t, os.Rename(dir+"/n2", dir+"/n1"))
		},
		"the directory mixes files of two clusters": func(t *testing.T, dir string) {
			require.NoError(t, os.Rename(newCluster(t)+"/n1/ca.crt", dir+"/n1/ca.crt"))
		},
		"ca.crt has no certificate": func(t *testing.T, dir string) {
			require.NoError(t, os.WriteFile(dir+"/n1/ca.crt", []byte("x"), 0o600))
		},
	} {
		t.Run(says, func(t *testing.T) {
			dir := newCluster(t)
			harm(t, dir)
			_, err := Open(dir+"/n1", "n1")
			require.ErrorContains(t, err, dir)
			require.ErrorContains(t, err, says)
		})
	}
}

// The API certificate is renewed in time, and with every required name. A replica asks a voter to sign it.
func TestAPICertificatesAreRenewed(t *testing.T) {
	dir := newCluster(t)
	f := open(t, dir, "n1")
	require.Equal(t, RenewAfter, f.untilRenewal([]string{"10.0.0.1"}, now))
	require.Zero(t, f.untilRenewal([]string{"10.0.0.9"}, now))
	require.Zero(t, f.untilRenewal(nil, now.AddDate(-3, 0, 0)), "the clock was ahead when it was made")
	require.LessOrEqual(t, f.untilRenewal(nil, now.AddDate(5, 0, 0)), time.Duration(0))

	replica := open(t, dir, "n2")
	require.NoError(t, os.Remove(replica.path(caKeyFile)))
	replica = open(t, dir, "n2")
	_, err := replica.Renew(nil, now)
	require.ErrorContains(t, err, "copy the file from another one")
	asked := 0
	require.NoError(t, replica.makeAPI(t.Context(), []string{"10.0.0.9"}, func(_ context.Context, request []byte) ([]byte, error) {
		asked++
		return f.SignRequest("n2", request, now)
	}))
	require.Equal(t, 1, asked)
	cert, err := ReadCert(replica.path(apiCertFile))
	require.NoError(t, err)
	require.Equal(t, []string{"10.0.0.9", "fd00::2"}, Names(cert))
}

// A replaced certificate is used for new connections as soon as it is valid.
func TestChangedCertificateFilesAreReloadedOnlyIfValid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now))
		f := open(t, newCluster(t), "n1")
		s, err := NewServer(f.path(apiCertFile), f.path(apiKeyFile))
		require.NoError(t, err)
		var log strings.Builder
		go s.Follow(t.Context(), slog.New(slog.NewTextHandler(&log, nil)))
		pass := func(d time.Duration) { time.Sleep(d); synctest.Wait() }
		renewals := 0
		renew := func(name string, at time.Time) {
			_, err := f.Renew([]string{name}, at)
			require.NoError(t, err)
			renewals++ // the file system's own clock may not have moved
			require.NoError(t, os.Chtimes(f.path(apiCertFile), now, now.Add(time.Duration(renewals)*time.Second)))
		}
		serves := func(name string) bool { return slices.Contains(Names(s.Certificate().Leaf), name) }

		renew("new.example", now)
		pass(reloadInterval)
		require.True(t, serves("new.example"))

		renew("readable.example", now)
		require.NoError(t, os.Chmod(f.path(apiKeyFile), 0o644))
		pass(5 * reloadInterval)
		require.False(t, serves("readable.example"))
		require.Equal(t, 1, strings.Count(log.String(), "cannot load the new certificate"))
		require.NoError(t, os.Chmod(f.path(apiKeyFile), 0o600))
		pass(reloadInterval)
		require.True(t, serves("readable.example"))

		renew("ended.example", now.AddDate(-1, 0, 0))
		pass(reloadInterval)
		require.False(t, serves("ended.example"))
		require.Contains(t, log.String(), "the current time is")

		require.NoError(t, os.WriteFile(f.path(apiCertFile), []byte("x"), 0o600))
		pass(reloadInterval)
		require.True(t, serves("readable.example"))
	})
}

// A certificate and its key work as editors save them, or the error names the cause.
func TestReadPairAcceptsBOMsAndUTF16AndExplainsUnusableFiles(t *testing.T) {
	f := open(t, newCluster(t), "n1")
	cert, err := os.ReadFile(f.path(apiCertFile))
	require.NoError(t, err)
	key, err := os.ReadFile(f.path(apiKeyFile))
	require.NoError(t, err)
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes(cert)
	require.NoError(t, err)
	const bom = "\ufeff"
	for name, c := range map[string]struct{ cert, key, says string }{
		"a byte order mark": {bom + string(cert), bom + string(key), ""},
		"UTF-16":            {string(utf16), string(key), ""},
		"both in one file":  {string(key) + string(cert), string(key) + string(cert), ""},
		"swapped":           {string(key), string(cert), "swapped"},
		"DER":               {string(f.CA.Cert.Raw), string(key), "convert it to PEM"},
		"a passphrase":      {string(cert), strings.ReplaceAll(string(key), "PRIVATE", "ENCRYPTED PRIVATE"), "passphrase"},
	} {
		require.NoError(t, os.WriteFile(f.path(apiCertFile), []byte(c.cert), 0o600))
		require.NoError(t, os.WriteFile(f.path(apiKeyFile), []byte(c.key), 0o600))
		_, err := ReadPair(f.path(apiCertFile), f.path(apiKeyFile))
		if c.says != "" {
			require.ErrorContains(t, err, c.says, name)
			continue
		}
		require.NoError(t, err, name)
		all, err := ReadCerts(f.path(apiCertFile))
		require.NoError(t, err, name)
		require.Len(t, all, 2, name)
	}
}

// A member switches to another CA and keeps its own key, which its peers have pinned. A replica does not get
// the CA's key.
func TestChangingTheCAKeepsTheMembersKey(t *testing.T) {
	dir, other := newCluster(t), newCluster(t)
	for id, voter := range map[string]bool{"n1": true, "n2": false} {
		f, from := open(t, dir, id), open(t, other, "n1")
		if !voter {
			require.NoError(t, os.Remove(f.path(caKeyFile)))
		}
		api, err := ChangeAuthority(f.Dir, from.CA, []string{"new.example"}, now)
		require.NoError(t, err)
		require.Contains(t, Names(api), "new.example")
		changed := open(t, dir, id)
		require.Equal(t, f.Member.Leaf.RawSubjectPublicKeyInfo, changed.Member.Leaf.RawSubjectPublicKeyInfo)
		require.Equal(t, from.CA.Cert, changed.CA.Cert)
		require.Equal(t, voter, changed.CA.Key != nil)
		server, err := NewServer(f.path(apiCertFile), f.path(apiKeyFile))
		require.NoError(t, err)
		require.NoError(t, server.Certificate().Leaf.CheckSignatureFrom(from.CA.Cert))
	}
	// An interrupted switch can be run again.
	require.NoError(t, os.Rename(newCluster(t)+"/n1/ca.crt", dir+"/n1/ca.crt"))
	_, err := ChangeAuthority(dir+"/n1", open(t, other, "n2").CA, nil, now)
	require.NoError(t, err)
	require.NotNil(t, open(t, dir, "n1").CA.Key)
}

// A joining member authenticates the cluster before it sends the token's secret.
func TestJoinTokensPinTheirCA(t *testing.T) {
	dir, other := newCluster(t), newCluster(t)
	secret, _ := access.Secret([32]byte{1})
	text := JoinToken(open(t, dir, "n1").CA.Cert, secret)
	fingerprint, token, err := ParseJoinToken(text)
	require.NoError(t, err)
	require.Equal(t, secret, token)
	for _, bad := range []string{"", secret, text[:len(text)-1], text[5:], "tvj1." + secret, text + "a"} {
		_, _, err := ParseJoinToken(bad)
		require.Error(t, err, bad)
		require.NotContains(t, err.Error(), secret[30:])
	}
	for host, c := range map[string]struct {
		of   string
		says string
	}{"10.0.0.1": {dir, ""}, "10.0.0.7": {dir, "10.0.0.7"}, "10.0.0.1 ": {other, "does not use the CA named in the join token"}} {
		api, err := open(t, c.of, "n1").API([]string{"10.0.0.1"})
		require.NoError(t, err)
		a, b := net.Pipe()
		server := tls.Server(a, &tls.Config{GetCertificate: api.GetCertificate})
		go server.Handshake()
		err = tls.Client(b, Trust(fingerprint, trimmed(host))).Handshake()
		if c.says == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, c.says)
		}
		a.Close()
		b.Close()
	}
}

func trimmed(host string) string {
	if host[len(host)-1] == ' ' {
		return host[:len(host)-1]
	}
	return host
}

// A joining member chooses its ID. No ID yields a certificate that peers would read as another member's.
func TestCraftedMemberIDCannotImpersonateAnotherMember(t *testing.T) {
	n1 := open(t, newCluster(t), "n1")
	for _, id := range []string{"n2#x", "n2?x", "n2?", "n2#"} {
		member, _, err := Request(id, nil)
		require.NoError(t, err)
		_, _, err = n1.Admit(id, member, member, now)
		require.ErrorContains(t, err, "is not a valid member ID", "%q", id)
	}
}

// The clocks of a replica and of the signing voter may be days apart. The new certificate is then due at once,
// and must not be renewed in a tight loop.
func TestClockSkewDoesNotCauseATightRenewalLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now))
		dir := newCluster(t)
		voter, replica := open(t, dir, "n1"), open(t, dir, "n2")
		replica.CA = &Authority{Cert: replica.CA.Cert}
		for _, off := range []time.Duration{48 * time.Hour, -70 * 24 * time.Hour} {
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			asked := 0
			replica.Keep(ctx, new(Server), []string{"n2.example"}, func(_ context.Context, request []byte) ([]byte, error) {
				asked++
				return voter.SignRequest("n2", request, time.Now().Add(off))
			}, slog.New(slog.DiscardHandler))
			cancel()
			require.Equal(t, 1, asked, "off by %v", off)
		}
	})
}

// An unreadable directory must be reported, not replaced with a new one from the cluster.
func TestAnUnreadableDirectoryCountsAsExisting(t *testing.T) {
	dir := t.TempDir()
	require.False(t, Exists(filepath.Join(dir, "none")))
	file := filepath.Join(dir, "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	require.True(t, Exists(filepath.Join(file, "certs")))
}

func TestGroupReadableKeyFileIsAcceptedOnlyIfOwnedByRoot(t *testing.T) {
	path := t.TempDir() + "/tls.key"
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	root := os.Geteuid() == 0
	for mode, accepted := range map[os.FileMode]bool{0o400: true, 0o440: root, 0o640: root, 0o660: false, 0o444: false} {
		require.NoError(t, os.Chmod(path, mode))
		_, err := readSecret(path)
		require.Equal(t, accepted, err == nil, "%v: %v", mode, err)
	}
	require.False(t, isPrivate(0o440, false))
}
