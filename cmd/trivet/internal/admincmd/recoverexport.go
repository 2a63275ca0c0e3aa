package admincmd

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/raftnode"
)

func newRecoverExport() *cobra.Command {
	var source recoverySource
	cmd := &cobra.Command{
		Use:   "export --data DIR",
		Short: "Export the keys of a stopped member",
		Long: `Write the keys in a stopped member's data directory to standard output, as JSON
Lines for trivet load. The member stays in its cluster. Use this if no member
can run with its state, even after trivet recover.

A key keeps its deadline, or the rest of a TTL that pauses. Locks, pools and their
keys are left out, as are indexes, quotas and API tokens.

The output is complete only if the exit status is 0.`,
		Example: `  trivet recover export --data /var/lib/trivet --stop-before 5120 > keys.jsonl`,
		Args:    cli.Takes(0, 0),
	}
	source.addFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, _ []string) error {
		if _, err := os.Stat(source.data); err != nil { // the directory must not be created
			return err
		}
		state, found, err := raftnode.ReadState(source.data, source.options())
		if err != nil {
			return err
		}
		printReplayed(cmd.ErrOrStderr(), found)
		view, err := state.View(0)
		if err != nil {
			return err
		}
		defer view.Close()
		exported, err := kvfile.Export(cmd.OutOrStdout(), view, "")
		if err != nil {
			return fmt.Errorf("the output is incomplete: %w", err)
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "exported %d of %d keys\n", exported.Keys, found.Keys)
		return nil
	})
	return cmd
}
