package kvcmd

import (
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

// maxExact is the largest safe integer in jq and JavaScript. Beyond it, --json also prints the counter as a
// string.
const maxExact = 1<<53 - 1

// NewAdd returns the add command.
func NewAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add KEY [N]",
		Short: "Add to a counter",
		Long: `Atomically add N (default 1, may be negative) to the integer stored at KEY and
print the sum. A missing key counts as 0. The value is stored as decimal text.

--min rejects a negative N that would take the sum below the bound, and --max a
positive N that would take it above. --ttl applies if the key has no expiry.

The exit status is 1 if the value is not an integer or the sum would pass a
bound or overflow 64 bits, and 4 if the outcome is unknown.`,
		Example: `  trivet add visits
  trivet add stock/42 -3 --min 0
  trivet add rate/ann --max 100 --ttl 1m`,
		Args: cli.Takes(1, 2),
	}
	least := cmd.Flags().Int64("min", 0, "fail if a negative N takes the sum below this")
	most := cmd.Flags().Int64("max", 0, "fail if a positive N takes the sum above this")
	ttl := cmd.Flags().Duration("ttl", 0, "delete the key after this time, unless it already expires")
	cli.NotFromEnv(cmd, "ttl") // existing scripts may set TRIVET_TTL for put or lock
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
		options := []client.IncrementOption{connect.WithNewIdentity()}
		if cmd.Flags().Changed("min") {
			options = append(options, client.Min(*least))
		}
		if cmd.Flags().Changed("max") {
			options = append(options, client.Max(*most))
		}
		if cmd.Flags().Changed("ttl") {
			options = append(options, client.WithTTL(*ttl))
		}
		for _, g := range guards {
			options = append(options, g)
		}
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		sum, err := c.Increment(ctx, args[0], delta, options...)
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
