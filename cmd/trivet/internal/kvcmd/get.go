package kvcmd

import (
	"bytes"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

// NewGet returns the get command.
func NewGet() *cobra.Command {
	var verbose bool
	var revision uint64
	cmd := &cobra.Command{
		Use:   "get KEY",
		Short: "Print the value of a key",
		Long: `Print the raw value of a key. -v and --json also print its metadata. If the key
expires, -v prints the time that it has left on standard error.

Reads are linearizable by default: on any member, they reflect every
acknowledged write. Use --consistency for a weaker guarantee, or --revision to
read a revision that has not been compacted.

The exit status is 1 if the key does not exist. Put "--" before a key that
starts with a dash.`,
		Example: `  trivet get greeting
  trivet get -v greeting
  trivet get greeting --max-staleness 200ms
  trivet get greeting --revision 7`,
		Args: cli.Takes(1, 1),
	}
	cmd.Flags().BoolVarP(&verbose, "verbose", "v", false, "also print the key's revisions, version and lease")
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
			if err := connect.PrintItem(out, item); err != nil || item.Lease == 0 || revision != 0 {
				return err
			}
			// The time left goes to standard error, because scripts read a fixed set of lines from standard output.
			left := "unknown"
			if d, ok := f.TimeLeft(ctx, item, cmd.Flags().Changed("consistency") || cmd.Flags().Changed("max-staleness")); ok {
				left = d.Round(100 * time.Millisecond).String()
			}
			fmt.Fprintln(cmd.ErrOrStderr(), "expires_in:      "+left)
			return nil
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
