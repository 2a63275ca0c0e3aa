package kvcmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

// NewTouch returns the touch command.
func NewTouch() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "touch KEY",
		Short: "Restart or replace a key's TTL",
		Long: `Restart the TTL of a key that was written with --ttl. The value and revision do
not change, and watchers see no event. --json also prints the item.

--ttl replaces the TTL. A key that has an expiry time, or never expires, gets it
at a new revision.

The exit status is 1 if the key does not exist or has no TTL of its own.`,
		Example: `  trivet put logins/42 ann --ttl 30m
  trivet touch logins/42`,
		Args: cli.Takes(1, 1),
	}
	ttl := cmd.Flags().Duration("ttl", 0, "the new TTL")
	cli.NotFromEnv(cmd, "ttl") // TRIVET_TTL is meant for other commands
	guard := connect.AddGuardFlag(cmd)
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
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
		var r client.TouchResult
		if cmd.Flags().Changed("ttl") {
			r, err = c.TouchFor(ctx, args[0], *ttl, options...)
		} else {
			r, err = c.Touch(ctx, args[0], options...)
		}
		if err != nil {
			return err
		}
		if f.JSON {
			err = connect.NewJSON(cmd.OutOrStdout()).Encode(struct {
				Item connect.ItemJSON `json:"item"`
				TTL  string           `json:"ttl"`
			}{connect.JSONOf(r.Item), r.TTL.String()})
		} else {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "expires in %v\n", r.TTL)
		}
		return cli.AfterWrite(err)
	})
	return cmd
}
