package admincmd

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

func newClusterList() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the members",
		Long: `List the members with their roles and addresses, as one member sees them. Unlike
trivet status, this needs access to only one member, and succeeds even if others
are down.`,
		Example: `  trivet cluster list
  trivet cluster list --json | jq -r '.members[].api'`,
		Args: cli.Takes(0, 0),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, _ []string) error {
		var list memberList
		return changeCluster(cmd, f, client.JSONRequest{Method: http.MethodGet, Path: "/v1/cluster"}, &list, list.print)
	})
	return cmd
}

func (l *memberList) print(out io.Writer) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "ID\tROLE\tHEALTH\tPEER\tAPI\tVERSION")
	for _, m := range l.Members {
		role, health := m.Role, healthOK
		if m.Leader {
			role = "leader"
		}
		if !m.Healthy {
			health = healthUnreachable
		} else if m.Reason != "" {
			health = healthNotReady
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\n", m.ID, role, health, m.Peer, cmp.Or(m.API, "-"), cmp.Or(m.Version, "-"))
	}
	return table.Flush()
}
