package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

// childValues sets the variables of flags, and returns the values that a child process gets, by flag.
func childValues(t *testing.T, values map[string]string) map[string]string {
	cmd := &cobra.Command{}
	for flag, value := range values {
		cmd.Flags().String(flag, "", "")
		t.Setenv(EnvName(flag), value)
	}
	inherited := map[string]string{}
	for _, v := range ChildEnv(cmd) {
		for flag := range values {
			if value, ok := strings.CutPrefix(v, EnvName(flag)+"="); ok {
				inherited[flag] = value
			}
		}
	}
	return inherited
}

func TestChildProcessesInheritCredentialsButNotOtherFlags(t *testing.T) {
	require.Equal(t, map[string]string{"token": "t", "ca": "c"}, childValues(t, map[string]string{"token": "t", "ca": "c", "ttl": "9s"}))
}

func TestChildProcessesFindTheClientCertificateFromAnyDirectory(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "releases", "5"), 0o700))
	require.NoError(t, os.Symlink("releases/5", filepath.Join(dir, "current")))
	for _, flag := range []string{"client-cert", "client-key"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, "releases", flag), []byte(flag), 0o600))
	}
	t.Chdir(filepath.Join(dir, "current"))
	inherited := childValues(t, map[string]string{"client-cert": "../client-cert", "client-key": dir + "/current/../client-key"})

	t.Chdir(t.TempDir())
	require.Len(t, inherited, 2)
	for flag, path := range inherited {
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, flag, string(content))
	}
}

func TestChildProcessesInheritNoClientCertificateUnlessBothPartsAreFiles(t *testing.T) {
	cert := filepath.Join(t.TempDir(), "cert")
	require.NoError(t, os.WriteFile(cert, nil, 0o600))
	for _, key := range []string{"", "\r", "missing", os.DevNull} {
		require.Empty(t, childValues(t, map[string]string{"client-cert": cert, "client-key": key}), "key %q", key)
	}
}
