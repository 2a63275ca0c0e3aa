package kvcmd

import (
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

// maxExact is the largest integer that jq and JavaScript represent exactly. A larger counter is
// printed as text too.
const maxExact = 1<<53 - 1

// NewAdd returns the add command.
func NewAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add KEY [N]",
		Short: "Add to a counter",
		Long: `Atomically add N (default 1, may be negative) to the integer stored at KEY and
print the sum. A missing key counts as 0. The value is stored as decimal text.

The exit status is 1 if the value is not an integer or the sum overflows 64
bits, and 4 if the outcome is unknown.`,
		Example: `  trivet add visits
  trivet add stock/42 -3`,
		Args: cli.Takes(1, 2),
	}
	guard := connect.AddGuardFlag(cmd)
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		delta := int64(1)
		if len(args) == 2 {
			var err error
			if delta, err = strconv.ParseInt(args[1], 10, 64); err != nil {
				return cli.Failf(cli.ExitUsage, "%q is not a 64-bit integer", args[1])
			}
		}
		guards, err := guard.Options()
		if err != nil {
			return err
		}
		options := []client.WriteOption{connect.WithNewIdentity()}
		for _, g := range guards {
			options = append(options, g)
		}
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		sum, err := c.Add(ctx, args[0], delta, options...)
		if err != nil {
			return err
		}
		if f.JSON {
			text := ""
			if sum > maxExact || sum < -maxExact {
				text = fmt.Sprintf(",\"value_text\":\"%d\"", sum)
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "{\"value\":%d%s}\n", sum, text)
		} else {
			_, err = fmt.Fprintln(cmd.OutOrStdout(), sum)
		}
		return cli.AfterWrite(err)
	})
	return cmd
}
