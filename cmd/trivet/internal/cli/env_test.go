package cli

import (
	"slices"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

func TestChildProcessesInheritCredentialsButNotOtherFlags(t *testing.T) {
	cmd := &cobra.Command{}
	for flag, inherited := range map[string]bool{"token": true, "ca": true, "client-cert": true, "client-key": true, "ttl": false} {
		cmd.Flags().String(flag, "", "")
		t.Setenv(EnvName(flag), "value")
		require.Equal(t, inherited, slices.Contains(ChildEnv(cmd), EnvName(flag)+"=value"), flag)
	}
}
