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

// NewCompact returns the compact command.
func NewCompact() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "compact REVISION",
		Short: "Discard the history before a revision",
		Long: `Discard the history before REVISION on all members. REVISION becomes the oldest
revision that can be read or watched. Current values are not affected.

The cluster also compacts automatically (trivet serve --history); this command
frees memory sooner. Old values may remain in logs and backups. A secured
cluster requires an admin token.

The exit status is 1 if the history is already compacted to REVISION, and 2 if
REVISION does not exist yet.`,
		Example: `  trivet compact 4711
  trivet compact $(trivet delete --prefix tmp/ --json | jq .revision)`,
		Args: cli.Takes(1, 1),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		revision, err := strconv.ParseUint(args[0], 10, 64)
		if err != nil || revision == 0 {
			return cli.Failf(cli.ExitUsage, "%q is not a revision: expected a positive integer", args[0])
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
