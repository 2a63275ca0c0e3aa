package connect

import (
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/internal/testing/testports"
)

// "No member is listening" is reported only for calls that got no response.
func TestExplainSaysNoMemberIsListeningOnlyIfNoneResponded(t *testing.T) {
	at := testports.Address(t)
	cmd := &cobra.Command{Use: "watch"}
	AddClusterFlags(cmd)
	require.NoError(t, cmd.Flags().Set("endpoints", "http://"+at))
	for code, want := range map[string]string{
		"unavailable": "unavailable: no member is listening at http://" + at + ": start the cluster or check --endpoints",
		"compacted":   "compacted: revision 5 is gone",
		"local":       "local: no space left on device",
	} {
		e := &client.Error{Code: code, Outcome: client.NotApplied, Detail: map[string]string{
			"unavailable": "no answer", "compacted": "revision 5 is gone", "local": "no space left on device",
		}[code]}
		if code == "compacted" {
			e.Status = 410
		}
		_, line := Explain(cmd, &cli.ExitError{Status: cli.ExitUnserved, Err: e})
		require.Contains(t, line, want)
	}
}
