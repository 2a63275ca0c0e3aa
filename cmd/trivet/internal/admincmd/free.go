package admincmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

func newTokenFree() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "free NAME",
		Short: "Free the sessions or leases of a token name",
		Long: `Close all sessions of a token name, such as a heavy user shown by trivet status.
This also works after its tokens are revoked. Clients that still have a valid
token open new sessions, but their writes in flight have an unknown outcome.

With --leases, also cancel its lock waits and revoke its leases. This deletes
their keys, releases its locks, and removes its pool instances and follower
entries.

If the command times out, run it again to continue.`,
		Example: `  trivet token free shop
  trivet token free shop --leases --timeout 1m`,
		Args: cli.Takes(1, 1),
	}
	leases := cmd.Flags().Bool("leases", false, "also revoke its leases and locks, and delete their keys")
	cli.NotFromEnv(cmd, "leases")
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		freed, err := c.Free(ctx, client.FreeRequest{Name: args[0], Leases: *leases})
		switch out := cmd.OutOrStdout(); {
		case err != nil && freed != client.Freed{}:
			return cli.Failf(cli.ExitUnknown, "only part was freed, so run the command again: %v", err)
		case err != nil:
			return err
		case f.JSON:
			err = connect.NewJSON(out).Encode(freed)
		default:
			if freed == (client.Freed{}) {
				fmt.Fprintf(cmd.ErrOrStderr(), "trivet: found nothing to free for the name %q; check its spelling, or add --leases\n", args[0])
			}
			_, err = fmt.Fprintf(out, "freed sessions: %d, lock waits: %d, leases: %d, keys: %d\n", freed.Sessions, freed.LockWaits, freed.Leases, freed.Deleted)
		}
		return cli.AfterWrite(err)
	})
	return cmd
}
