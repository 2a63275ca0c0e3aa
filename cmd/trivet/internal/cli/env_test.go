package cli

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

func TestChildProcessesInheritCredentialsButNotOtherFlags(t *testing.T) {
	absolute, err := filepath.Abs("value")
	require.NoError(t, err)
	cmd := &cobra.Command{}
	for flag, want := range map[string]string{"token": "value", "client-cert": absolute, "client-key": absolute, "ttl": ""} {
		cmd.Flags().String(flag, "", "")
		t.Setenv(EnvName(flag), "value")
		env, prefix, got := ChildEnv(cmd), EnvName(flag)+"=", ""
		if i := slices.IndexFunc(env, func(v string) bool { return strings.HasPrefix(v, prefix) }); i >= 0 {
			got = strings.TrimPrefix(env[i], prefix)
		}
		require.Equal(t, want, got, flag)
	}
}
