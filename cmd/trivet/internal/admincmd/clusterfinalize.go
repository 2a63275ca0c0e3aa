package admincmd

import (
	"fmt"
	"io"
	"net/http"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

func newClusterFinalize() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "finalize",
		Short: "Finalize a held upgrade",
		Long: `Raise the feature level that members hold with trivet serve --hold-level. This
enables the new version's features, and the upgrade can no longer be rolled
back. No restart is needed.

The exit status is 1 if a member is down or runs an older version.`,
		Example: `  trivet cluster finalize`,
		Args:    cli.Takes(0, 0),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, _ []string) error {
		var response struct {
			Level uint64 `json:"level"`
		}
		return changeCluster(cmd, f, client.JSONRequest{Method: http.MethodPost, Path: "/v1/cluster/finalize"}, &response, func(out io.Writer) error {
			_, err := fmt.Fprintf(out, "the cluster is at feature level %d\n", response.Level)
			return err
		})
	})
	return cmd
}
