package kvcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/apijson"
	"trivet/internal/units"
)

// NewLease returns the lease command.
func NewLease() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "lease COMMAND",
		Short: "Grant, renew and revoke leases",
		Long: `A lease expires unless it is renewed within its TTL. When it expires or is
revoked, the keys attached to it with put --lease are deleted atomically.`,
		Example: `  lease=$(trivet lease grant 30s)
  trivet put instances/1 10.0.0.1:80 --lease $lease
  trivet lease keepalive $lease --keep`,
		Args: cli.Takes(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.Failf(cli.ExitUsage, "missing subcommand: %s grant, keepalive, revoke or list", cmd.CommandPath())
		},
	}
	cmd.AddCommand(newLeaseGrant(), newLeaseKeepAlive(), newLeaseRevoke(), newLeaseList())
	return cmd
}

func newLeaseGrant() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "grant TTL",
		Short: "Grant a lease and print its ID",
		Long: `Grant a lease and print its ID. The lease expires TTL (1s to ten years) after
its last renewal.`,
		Example: `  lease=$(trivet lease grant 30s)
  trivet put instances/1 10.0.0.1:80 --lease $lease`,
		Args: cli.Takes(1, 1),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		ttl, err := units.ParseDuration(args[0])
		if err != nil {
			return cli.Failf(cli.ExitUsage, "%q: %v", args[0], err)
		}
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		lease, err := c.LeaseGrant(ctx, ttl, connect.WithNewIdentity())
		if err != nil {
			return err
		}
		if f.JSON {
			err = apijson.Write(cmd.OutOrStdout(), apijson.Lease{ID: lease.ID, TTL: apijson.Duration(lease.TTL)})
		} else {
			_, err = fmt.Fprintln(cmd.OutOrStdout(), lease.ID)
		}
		return cli.AfterWrite(err)
	})
	return cmd
}

func newLeaseKeepAlive() *cobra.Command {
	var keep bool
	cmd := &cobra.Command{
		Use:   "keepalive ID",
		Short: "Renew a lease",
		Long: `Renew a lease once or, with --keep, three times per TTL until interrupted.

The exit status is 1 if the lease no longer exists, and 3 if it could not be
renewed. With --keep, status 3 means that it may have expired.`,
		Example: `  trivet lease keepalive $lease
  trivet lease keepalive $lease --keep &`,
		Args: cli.Takes(1, 1),
	}
	cmd.Flags().BoolVar(&keep, "keep", false, "keep renewing until interrupted")
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		id, err := leaseID(args[0])
		if err != nil {
			return err
		}
		c, ctx, end, err := f.Open(cmd, keep)
		if err != nil {
			return err
		}
		defer end()
		if keep {
			return keepLease(ctx, c, cmd, f, id)
		}
		lease, err := c.LeaseKeepAlive(ctx, id)
		if err != nil {
			return err
		}
		return cli.AfterWrite(printKept(cmd, f, lease))
	})
	return cmd
}

// keepLease renews the lease until ctx is done or the lease is lost. Once the renewals have started, the end of
// ctx is not an error.
func keepLease(ctx context.Context, c *client.Client, cmd *cobra.Command, f *connect.Flags, id uint64) error {
	first, cancel := context.WithTimeout(ctx, f.Timeout)
	lease, err := c.LeaseKeepAlive(first, id)
	cancel()
	if err != nil {
		return err
	}
	kept, err := c.KeepAlive(ctx, id)
	if err != nil {
		return err
	}
	if err := printKept(cmd, f, lease); err != nil {
		return err
	}
	<-kept.Done()
	if err := kept.Err(); ctx.Err() == nil || errors.Is(err, client.ErrLeaseLost) {
		return err
	}
	return nil
}

func printKept(cmd *cobra.Command, f *connect.Flags, lease client.Lease) (err error) {
	if f.JSON {
		return apijson.Write(cmd.OutOrStdout(), apijson.Lease{ID: lease.ID, TTL: apijson.Duration(lease.TTL)})
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "lease %d has %v again\n", lease.ID, lease.TTL)
	return err
}

func newLeaseRevoke() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revoke ID",
		Short: "Revoke a lease and delete its keys",
		Long: `Revoke a lease and atomically delete its keys. Revoking a lock's lease releases
the lock.

The exit status is 1 if the lease no longer exists.`,
		Example: `  trivet lease revoke $lease`,
		Args:    cli.Takes(1, 1),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		id, err := leaseID(args[0])
		if err != nil {
			return err
		}
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		r, err := c.LeaseRevoke(ctx, id, connect.WithNewIdentity())
		if err != nil {
			return err
		}
		return cli.AfterWrite(printChanged(cmd, f, "deleted", r.Deleted, r.Revision))
	})
	return cmd
}

func newLeaseList() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List all leases",
		Long: `List all leases with their TTL, remaining time, number of keys and lock. --json
prints one object per line.`,
		Example: `  trivet lease list
  trivet lease list --json | jq 'select(.key_count == 0)'`,
		Args: cli.Takes(0, 0),
	}
	read := connect.AddReadFlags(cmd)
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, _ []string) error {
		freshness, err := read.Freshness(cmd)
		if err != nil {
			return err
		}
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		out := cmd.OutOrStdout()
		table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
		if !f.JSON {
			fmt.Fprintln(table, "LEASE\tTTL\tREMAINING\tKEYS\tLOCK")
		}
		for l, err := range c.Leases(ctx, freshness...) {
			if err == nil {
				err = printLease(f, out, table, l)
			}
			if err != nil {
				table.Flush()
				return err
			}
		}
		return table.Flush()
	})
	return cmd
}

func printLease(f *connect.Flags, out, table io.Writer, l client.LeaseInfo) error {
	if !f.JSON {
		_, err := fmt.Fprintf(table, "%d\t%v\t%v\t%d\t%s\n", l.ID, l.TTL, l.Remaining.Truncate(time.Millisecond), l.KeyCount, connect.Printable(l.Lock))
		return err
	}
	doc := apijson.LeaseInfo{
		ID: l.ID, TTL: apijson.Duration(l.TTL), Remaining: new(apijson.Duration(l.Remaining)), ExpiresAt: l.ExpiresAt,
		Deadline: l.Deadline, KeyCount: l.KeyCount,
	}
	if l.Lock != "" {
		doc.Lock, doc.Lock64 = apijson.Split(l.Lock)
	}
	return apijson.Write(out, doc)
}

func leaseID(text string) (uint64, error) {
	digits, base := strings.TrimSpace(text), 10
	if hex, ok := strings.CutPrefix(digits, "0x"); ok {
		digits, base = hex, 16
	}
	id, err := strconv.ParseUint(digits, base, 64)
	if err != nil || id == 0 {
		return 0, cli.Failf(cli.ExitUsage, "%q is not a lease ID: use the decimal ID from trivet lease list, or prefix an ID from etcdctl with 0x", text)
	}
	return id, nil
}
