package certs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A saved CA issues certificates that its clients trust, or the error names what is wrong with the copy.
func TestValidCABackupIssuesCertificatesAndInvalidOneIsDiagnosed(t *testing.T) {
	dir, other := newCluster(t), newCluster(t)
	read := func(path string) string {
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		return string(data)
	}
	cert, key := read(dir+"/admin/ca.crt"), read(dir+"/n1/ca.key")
	for name, c := range map[string]struct{ cert, key, says string }{
		"plain":          {cert, key, ""},
		"a bundle":       {read(other+"/admin/ca.crt") + cert, key, ""},
		"CRLF":           {"\ufeff" + strings.ReplaceAll(cert, "\n", "\r\n"), strings.ReplaceAll(key, "\n", "\r\n"), ""},
		"another CA":     {cert, read(other + "/n1/ca.key"), "from before a rotation"},
		"a member's key": {read(dir + "/n1/member.crt"), read(dir + "/n1/member.key"), "is not the key of a CA"},
		"no key":         {cert, "", "has no key"},
		"no certificate": {"", key, "has no certificate"},
	} {
		t.Run(name, func(t *testing.T) {
			saved := t.TempDir()
			require.NoError(t, os.WriteFile(filepath.Join(saved, CAFile), []byte(c.cert), publicMode))
			require.NoError(t, os.WriteFile(filepath.Join(saved, caKeyFile), []byte(c.key), secretMode))
			ca, err := ReadAuthority(saved)
			piped, pipeErr := ParseAuthority("the pipe", []byte(c.cert+c.key))
			if c.says != "" {
				require.ErrorContains(t, err, c.says)
				require.ErrorContains(t, pipeErr, c.says)
				return
			}
			require.NoError(t, err)
			require.NoError(t, pipeErr)
			require.Equal(t, ca.Cert, piped.Cert)
			rebuilt := t.TempDir()
			require.NoError(t, ca.Init(rebuilt, []Host{{ID: "n7"}}, now))
			require.Equal(t, cert, read(rebuilt+"/admin/ca.crt"))
			api, err := ReadCert(open(t, rebuilt, "n7").path(apiCertFile))
			require.NoError(t, err)
			require.NoError(t, api.CheckSignatureFrom(open(t, dir, "n1").CA.Cert))
		})
	}

	require.NoError(t, os.Remove(dir+"/n2/ca.crt"))
	for path, says := range map[string]string{"": "specify one of them", "admin": "ca.key is missing", "n2": "from any client", "n1/ca.key": "is not a directory"} {
		_, err := ReadAuthority(filepath.Join(dir, path))
		require.ErrorContains(t, err, says)
	}

	expiring := open(t, dir, "n1").CA
	expiring.Cert.NotAfter = now.AddDate(10, 0, 0)
	require.ErrorContains(t, expiring.Init(t.TempDir(), []Host{{ID: "n1"}}, now), "expires")
}
