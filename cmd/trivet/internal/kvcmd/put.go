package kvcmd

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/units"
)

// NewPut returns the put command.
func NewPut() *cobra.Command {
	var ifAbsent, keepLease, evictable, ttlPauses bool
	var ifRevision, lease uint64
	var ttl time.Duration
	var expiresAt string
	cmd := &cobra.Command{
		Use:   "put KEY [VALUE]",
		Short: "Write a value",
		Long: `Write VALUE to KEY. If VALUE is omitted or "-", read it from standard input,
which must not be empty.

--if-revision writes only if the key's mod_revision (see get -v) matches; 0
means that the key must not exist, like --if-absent. --guard writes only while a
lock is held (see trivet lock).

--ttl deletes the key after 1ms to ten years unless it is overwritten first.
It runs in real time; --ttl-pauses stops it during an outage and in a backup, as
a heartbeat needs. --expires-at deletes the key at a fixed time instead.
--lease deletes it when the lease expires (see trivet lease). --keep-lease
preserves the TTL or lease of an existing key, which a put otherwise removes.
--evictable marks a cache entry, which the cluster deletes when it needs room.

The exit status is 1 if a condition fails, an index rejects the value, or
the lease does not exist; 3 if the write was not applied for another reason; and
4 if its outcome is unknown.`,
		Example: `  trivet put greeting hello
  trivet put config/app.json < app.json
  trivet put leader "$HOSTNAME" --if-absent
  trivet put greeting hi --if-revision 7
  trivet put session/42 ann --ttl 30d
  trivet put invitation/7 bob --expires-at 2040-01-31T12:00:00Z`,
		Args: cli.Takes(1, 2),
	}
	cmd.Flags().Uint64Var(&ifRevision, "if-revision", 0, "write only if this is still the key's mod_revision")
	cmd.Flags().BoolVar(&ifAbsent, "if-absent", false, "write only if the key does not exist")
	cmd.MarkFlagsMutuallyExclusive("if-revision", "if-absent")
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "delete the key after this time")
	cmd.Flags().BoolVar(&ttlPauses, "ttl-pauses", false, "with --ttl: do not count outages or the age of a backup")
	cli.NotFromEnv(cmd, "ttl-pauses")
	cmd.Flags().Uint64Var(&lease, "lease", 0, "attach the key to this lease")
	cmd.Flags().StringVar(&expiresAt, "expires-at", "", "delete the key at this RFC 3339 `time`")
	cmd.MarkFlagsMutuallyExclusive("ttl", "lease")
	cmd.MarkFlagsMutuallyExclusive("lease", "expires-at")
	cmd.MarkFlagsMutuallyExclusive("ttl-pauses", "expires-at")
	cmd.Flags().BoolVar(&keepLease, "keep-lease", false, "preserve the TTL or lease of the key, which must exist")
	for _, other := range []string{"ttl", "lease", "expires-at", "if-absent"} {
		cmd.MarkFlagsMutuallyExclusive("keep-lease", other)
	}
	cmd.Flags().BoolVar(&evictable, "evictable", false, "let the cluster delete the key to make room")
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
		if ttlPauses && !cmd.Flags().Changed("ttl") {
			return cli.Failf(cli.ExitUsage, "--ttl-pauses needs --ttl")
		} else if ttlPauses {
			options = append(options, client.TTLPauses())
		}
		if cmd.Flags().Changed("lease") {
			options = append(options, client.WithLease(lease))
		}
		if cmd.Flags().Changed("expires-at") {
			if cmd.Flags().Changed("ttl") {
				return cli.Failf(cli.ExitUsage, "--ttl cannot be used with --expires-at, because a touch would discard that time: pass only one")
			}
			ms, err := units.ParseDeadline(expiresAt)
			if err != nil {
				return cli.Failf(cli.ExitUsage, "--expires-at %w", err)
			}
			deadline := time.UnixMilli(int64(ms))
			if deadline.Before(time.Now()) {
				fmt.Fprintln(cmd.ErrOrStderr(), "trivet: warning: --expires-at is in the past, so the key expires immediately")
			}
			options = append(options, client.WithExpiresAt(deadline))
		}
		if keepLease {
			options = append(options, client.KeepLease())
		}
		if evictable {
			options = append(options, client.Evictable())
		}
		guards, err := guard.Options()
		if err != nil {
			return err
		}
		for _, g := range guards {
			options = append(options, g)
		}
		value, err := cli.Value(cmd, args)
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
