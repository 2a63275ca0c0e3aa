package kvcmd

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

func NewCompact() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "compact REVISION",
		Short: "Forget the history before a revision",
		Long: `Forget the history before a revision, on all nodes. REVISION becomes the oldest
that can be read (get --revision) and from which a watch can continue. The present
keys stay, however old they are.

The cluster forgets old history by itself: see --history of trivet serve. This
frees the memory of old values earlier. Logs and backups on disk may have them for
longer. In a closed cluster, only an admin may.

Exit status 1 where there is nothing to forget, because REVISION is the oldest
already, or older; 2 where it does not exist yet.`,
		Example: `  trivet compact 4711
  trivet compact $(trivet delete --prefix tmp/ --json | jq .revision)`,
		Args: cli.Takes(1, 1),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		revision, err := strconv.ParseUint(args[0], 10, 64)
		if err != nil || revision == 0 {
			return cli.Failf(cli.ExitUsage, "%q is no revision: need a whole number from 1 on", args[0])
		}
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		err = c.Compact(ctx, revision, connect.WithNewIdentity())
		switch {
		case errors.Is(err, client.ErrCompacted) && !errors.Is(err, client.ErrUnknown):
			return &cli.ExitError{Status: cli.ExitNo, Err: err}
		case err != nil:
			return err
		}
		if f.JSON {
			err = connect.NewJSON(cmd.OutOrStdout()).Encode(struct {
				CompactRevision uint64 `json:"compact_revision"`
			}{revision})
		} else {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "the oldest revision is %d now\n", revision)
		}
		return cli.AfterWrite(err)
	})
	return cmd
}
