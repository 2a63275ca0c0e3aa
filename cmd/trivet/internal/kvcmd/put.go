package kvcmd

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/units"
	"trivet/store"
)

// NewPut returns the put command.
func NewPut() *cobra.Command {
	var ifAbsent bool
	var ifRevision, lease uint64
	var ttl time.Duration
	cmd := &cobra.Command{
		Use:   "put KEY [VALUE]",
		Short: "Write a value",
		Long: `Write VALUE to KEY. If VALUE is omitted or "-", read it from standard input.

--if-revision writes only if the key's mod_revision (see get -v) matches; 0
means that the key must not exist, like --if-absent. --guard writes only while a
lock is held (see trivet lock).

--ttl deletes the key after 1s to ten years unless it is overwritten first.
--lease deletes it when the lease expires (see trivet lease).

The exit status is 1 if a condition fails or the lease does not exist, 3 if the
write was not applied, and 4 if its outcome is unknown.`,
		Example: `  trivet put greeting hello
  trivet put config/app.json < app.json
  trivet put leader "$HOSTNAME" --if-absent
  trivet put greeting hi --if-revision 7
  trivet put session/42 ann --ttl 30d`,
		Args: cli.Takes(1, 2),
	}
	cmd.Flags().Uint64Var(&ifRevision, "if-revision", 0, "write only if this is still the key's mod_revision")
	cmd.Flags().BoolVar(&ifAbsent, "if-absent", false, "write only if the key does not exist")
	cmd.MarkFlagsMutuallyExclusive("if-revision", "if-absent")
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "delete the key after this time")
	cmd.Flags().Uint64Var(&lease, "lease", 0, "attach the key to this lease")
	cmd.MarkFlagsMutuallyExclusive("ttl", "lease")
	guard := connect.AddGuardFlag(cmd)
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		options := []client.PutOption{connect.WithNewIdentity()}
		if cmd.Flags().Changed("if-revision") {
			options = append(options, client.IfRevision(ifRevision))
		}
		if ifAbsent {
			options = append(options, client.IfAbsent())
		}
		if cmd.Flags().Changed("ttl") {
			options = append(options, client.WithTTL(ttl))
		}
		if cmd.Flags().Changed("lease") {
			options = append(options, client.WithLease(lease))
		}
		guards, err := guard.Options()
		if err != nil {
			return err
		}
		for _, g := range guards {
			options = append(options, g)
		}
		value, err := valueOf(cmd, args)
		if err != nil {
			return err
		}
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		r, err := c.Put(ctx, args[0], value, options...)
		if err != nil {
			return err
		}
		out := cmd.OutOrStdout()
		switch {
		case f.JSON:
			err = connect.NewJSON(out).Encode(struct {
				Revision uint64 `json:"revision"`
				Version  uint64 `json:"version"`
				Created  bool   `json:"created"`
			}{r.Revision, r.Version, r.Created})
		case r.Created:
			_, err = fmt.Fprintf(out, "created at revision %d\n", r.Revision)
		default:
			_, err = fmt.Fprintf(out, "replaced at revision %d, version %d\n", r.Revision, r.Version)
		}
		return cli.AfterWrite(err)
	})
	return cmd
}

// valueOf returns the value to put, from the argument or from standard input.
func valueOf(cmd *cobra.Command, args []string) ([]byte, error) {
	if len(args) > 1 && args[1] != "-" {
		return []byte(args[1]), nil
	}
	// The limit of the member is usually lower. The member reports it.
	value, err := io.ReadAll(io.LimitReader(cmd.InOrStdin(), store.HardMaxValueBytes+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("reading standard input: %w", err)
	case len(value) > store.HardMaxValueBytes:
		return nil, cli.Failf(cli.ExitUsage, "too_large: the value on standard input is longer than %v", units.Size(store.HardMaxValueBytes))
	}
	return value, nil
}
