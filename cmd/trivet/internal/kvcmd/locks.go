package kvcmd

import (
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/apijson"
)

// NewLocks returns the locks command.
func NewLocks() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "locks [PREFIX]",
		Short: "List held locks",
		Long: `List all held locks, or those with a name prefix, with their fencing token,
remaining TTL, number of waiters and owner. --json prints one object per line.`,
		Example: `  trivet locks
  trivet locks jobs/ --json | jq -r .name`,
		Args: cli.Takes(0, 1),
	}
	read := connect.AddReadFlags(cmd)
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		freshness, err := read.Freshness(cmd)
		if err != nil {
			return err
		}
		prefix := ""
		if len(args) == 1 {
			prefix = args[0]
		}
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		out := cmd.OutOrStdout()
		table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
		headed := f.JSON
		heading := func() {
			if !headed {
				fmt.Fprintln(table, "LOCK\tTOKEN\tREMAINING\tWAITING\tOWNER")
			}
			headed = true
		}
		for l, err := range c.Locks(ctx, prefix, freshness...) {
			if err == nil {
				heading()
				err = printLock(f, out, table, l)
			}
			if err != nil {
				table.Flush()
				return err
			}
		}
		heading()
		return table.Flush()
	})
	return cmd
}

func printLock(f *connect.Flags, out, table io.Writer, l client.LockInfo) error {
	if !f.JSON {
		_, err := fmt.Fprintf(table, "%s\t%d\t%v\t%d\t%s\n", connect.Printable(l.Name), l.Holder.Token,
			l.Holder.Remaining.Truncate(time.Millisecond), l.Waiting, connect.Printable(l.Holder.Owner))
		return err
	}
	h := l.Holder
	holder := apijson.Holder{Token: h.Token, Lease: h.Lease, Owner: &h.Owner, TTL: apijson.Duration(h.TTL), Remaining: new(apijson.Duration(h.Remaining))}
	return apijson.Write(out, apijson.Lock{Named: apijson.NewNamed(l.Name), Holder: &holder, Waiting: l.Waiting})
}
