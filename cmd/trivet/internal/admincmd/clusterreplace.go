package admincmd

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

func newClusterReplace() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "replace ID",
		Short: "Remove a dead member and print a join token",
		Long: `Remove a dead member of a secured cluster, and print a join token for its
replacement that is valid for one hour. Start the replacement with an empty data
directory, under the same or another ID.

The exit status is 1 if the member is running or does not exist, or if too few
of the remaining voters are healthy.`,
		Example: `  trivet cluster replace n2 > t
  # on the new host:
  trivet serve --id n2 --data /var/lib/trivet --certs /etc/trivet/certs \
    --api 10.0.0.2:7071 --peer 10.0.0.2:7171 \
    --join https://10.0.0.1:7071 --join-token-file t`,
		Args: cli.Takes(1, 1),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		if err := f.Check(); err != nil {
			return err
		}
		if f.CA == "" {
			return cli.Failf(cli.ExitUsage, "--certs or --ca is missing: a join token identifies the cluster by its CA; in an unsecured cluster, use trivet cluster remove")
		}
		if err := removeDeadMember(cmd, f, args[0]); err != nil {
			return err
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "trivet: %s was removed; start its replacement with --join and --join-token-file\n", args[0])
		return printJoinToken(cmd, f, "1h")
	})
	return cmd
}

// removeDeadMember removes a member that is down. It refuses a running member, so that a mistyped ID does not
// cost the cluster a second member.
func removeDeadMember(cmd *cobra.Command, f *connect.Flags, id string) error {
	var list memberList
	if _, err := sendChange(f, client.JSONRequest{Method: http.MethodGet, Path: "/v1/cluster"}, &list); err != nil {
		return err
	}
	if slices.ContainsFunc(list.Members, func(m member) bool { return m.ID == id && m.Healthy }) {
		return cli.Failf(cli.ExitNo, "member %s is running, so it was not removed: stop it first", id)
	}
	var removal struct {
		UnknownMember bool `json:"unknown_member"`
	}
	_, err := sendChange(f, client.JSONRequest{Method: http.MethodDelete, Path: "/v1/cluster/members/" + url.PathEscape(id)}, &removal)
	if err == nil && removal.UnknownMember {
		return unknownMember(f, cmd, id)
	}
	return err
}
