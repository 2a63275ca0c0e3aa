package kvcmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

// NewDelete returns the delete command.
func NewDelete() *cobra.Command {
	var prefix string
	var ifRevision uint64
	cmd := &cobra.Command{
		Use:   "delete (KEY | --prefix P)",
		Short: "Delete a key, or all keys with a prefix",
		Long: `Delete a key, or atomically delete all keys with a prefix.

The exit status is 1 if the key does not exist, or if --if-revision or --guard
fails. A prefix that matches no keys is not an error.`,
		Example: `  trivet delete greeting
  trivet delete greeting --if-revision 7
  trivet delete --prefix carts/`,
		Args: cli.Takes(0, 1),
	}
	cmd.Flags().StringVar(&prefix, "prefix", "", "delete all keys with this prefix")
	cmd.Flags().Uint64Var(&ifRevision, "if-revision", 0, "delete only if this is still the key's mod_revision")
	cmd.MarkFlagsMutuallyExclusive("prefix", "if-revision")
	guard := connect.AddGuardFlag(cmd)
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		ranged := cmd.Flags().Changed("prefix")
		switch {
		case ranged == (len(args) == 1):
			return cli.Failf(cli.ExitUsage, "specify either a KEY or --prefix: %s", cmd.UseLine())
		case ranged && prefix == "":
			return cli.Failf(cli.ExitUsage, "--prefix is empty, which would delete every key")
		case cmd.Flags().Changed("if-revision") && ifRevision == 0:
			return cli.Failf(cli.ExitUsage, "--if-revision must be at least 1: trivet get -v shows the key's mod_revision")
		}
		guards, err := guard.Options()
		if err != nil {
			return err
		}
		identity := connect.WithNewIdentity()
		options, ranging := []client.DeleteOption{identity}, []client.WriteOption{identity}
		for _, g := range guards {
			options, ranging = append(options, g), append(ranging, g)
		}
		if cmd.Flags().Changed("if-revision") {
			options = append(options, client.IfRevision(ifRevision))
		}
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		var r client.DeleteResult
		if ranged {
			r, err = c.DeleteRange(ctx, client.Prefix(prefix), ranging...)
		} else {
			r, err = c.Delete(ctx, args[0], options...)
		}
		if err != nil {
			return err
		}
		if f.JSON || ranged || r.Deleted > 0 {
			err = printDeleted(cmd, f, r)
		}
		if err != nil {
			return cli.AfterWrite(err)
		}
		if !ranged && r.Deleted == 0 {
			return cli.Failf(cli.ExitNo, "delete %q: key_not_found: there is no such key", args[0])
		}
		return nil
	})
	return cmd
}

func printDeleted(cmd *cobra.Command, f *connect.Flags, r client.DeleteResult) (err error) {
	if f.JSON {
		return connect.NewJSON(cmd.OutOrStdout()).Encode(struct {
			Deleted  uint64 `json:"deleted"`
			Revision uint64 `json:"revision"`
		}{r.Deleted, r.Revision})
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "deleted %d at revision %d\n", r.Deleted, r.Revision)
	return err
}
