package kvcmd

import (
	"bytes"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

func NewGet() *cobra.Command {
	var verbose bool
	var revision uint64
	cmd := &cobra.Command{
		Use:   "get KEY",
		Short: "Print the value of a key",
		Long: `Print the value of a key: its bytes as they are, with nothing behind them. -v and
--json print the whole item.

The answer is linearizable by default, whatever node gives it: it sees every
write that was acknowledged before. --consistency asks for less, --revision for
an old state, as long as it is retained.

Exit status 1 where there is no such key. A key that starts with a dash goes
behind a "--".`,
		Example: `  trivet get greeting
  trivet get -v greeting
  trivet get greeting --max-staleness 200ms
  trivet get greeting --revision 7`,
		Args: cli.Takes(1, 1),
	}
	cmd.Flags().BoolVarP(&verbose, "verbose", "v", false, "print the whole item: value, revisions, version, lease")
	cmd.Flags().Uint64Var(&revision, "revision", 0, "read the state as of this revision")
	read := connect.AddReadFlags(cmd)
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		freshness, err := read.Freshness(cmd)
		if err != nil {
			return err
		}
		var options []client.GetOption
		for _, o := range freshness {
			options = append(options, o)
		}
		if cmd.Flags().Changed("revision") {
			if revision == 0 {
				return connect.ErrRevisionZero
			}
			options = append(options, client.AtRevision(revision))
		}
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		item, err := c.Get(ctx, args[0], options...)
		if err != nil {
			return err
		}
		out := cmd.OutOrStdout()
		switch {
		case f.JSON:
			return connect.NewJSON(out).Encode(connect.JSONOf(item))
		case verbose:
			return connect.PrintItem(out, item)
		}
		value := item.Value
		if cli.TerminalOf(out) != nil && !bytes.HasSuffix(value, []byte("\n")) {
			value = append(bytes.Clone(value), '\n') // so that the shell's prompt begins on a new line
		}
		_, err = out.Write(value)
		return err
	})
	return cmd
}
