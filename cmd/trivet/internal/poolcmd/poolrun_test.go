package poolcmd

import (
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"trivet/cmd/trivet/internal/connect"
)

func TestTheCommandGetsOnlyEndpointsThatWereConfigured(t *testing.T) {
	r, f := &poolRun{pool: "p", id: "i"}, connect.AddConnectionFlags(new(cobra.Command))
	require.Equal(t, []string{"TRIVET_POOL=p", "TRIVET_POOL_INSTANCE=i"}, r.variables(f))

	require.NoError(t, f.Cmd.Flags().Set("endpoints", "http://a:1"))
	require.Contains(t, r.variables(f), "TRIVET_ENDPOINTS=http://a:1")
}
