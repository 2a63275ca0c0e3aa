package poolcmd

import (
	"fmt"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/apijson"
)

// New returns the pool command.
func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pool COMMAND",
		Short: "Manage pools of service instances and their partitions",
		Long: `A pool is the set of instances of one service behind a load balancer. Instances
join and leave as the service scales. Each partition of the service's data has
one owner at a time.

Use run to start and register an instance, and haproxy to keep HAProxy in sync
with the pool.`,
		Example: `  trivet pool create carts
  trivet pool haproxy --pool carts --print-config > haproxy.cfg
  trivet pool haproxy --pool carts &
  trivet pool run carts --address 10.0.0.1:8080 --health /healthz -- ./carts
  trivet pool describe carts`,
		Args: cli.Takes(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.Failf(cli.ExitUsage, "missing subcommand: %s create, ls, describe, owner, drain, undrain, delete, run or haproxy", cmd.CommandPath())
		},
	}
	cmd.AddCommand(newPoolCreate(), newPoolList(), newPoolDescribe(), newPoolOwner(), newPoolDrain(), newPoolUndrain(), newPoolDelete(), newPoolRun(), newPoolHAProxy())
	return cmd
}

func poolJSON(p client.PoolInfo) apijson.Pool {
	return apijson.Pool{
		Name: p.Name, Partitions: p.Partitions, TTL: apijson.Duration(p.TTL), Moves: p.Moves,
		Settle: apijson.Duration(p.Settle), Handover: apijson.Duration(p.Handover), BalanceIn: apijson.Duration(p.BalanceIn),
		InstanceCount: p.InstanceCount, Draining: p.Draining, Owned: p.Owned, Releasing: p.Releasing,
	}
}

func newPoolCreate() *cobra.Command {
	var s client.PoolSettings
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a pool or update its settings",
		Long: `Create a pool, or update the given settings of an existing one.

The number of partitions cannot be changed. The exit status is 1 if it differs.`,
		Example: `  trivet pool create carts
  trivet pool create carts --ttl 5s --handover 30s`,
		Args: cli.Takes(1, 1),
	}
	flags := cmd.Flags()
	flags.IntVar(&s.Partitions, "partitions", 0, "number of partitions, 1 to 4096 (default 256)")
	flags.DurationVar(&s.TTL, "ttl", 0, "time until an instance expires after its last heartbeat (default 10s)")
	flags.IntVar(&s.Moves, "moves", 0, "maximum concurrent partition moves when rebalancing (default 16)")
	flags.DurationVar(&s.Settle, "settle", 0, "delay before rebalancing after an instance joins (default 1s)")
	flags.DurationVar(&s.Handover, "handover", 0, "time limit for an owner to release a partition (default 10s)")
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		for name, zero := range map[string]bool{"partitions": s.Partitions == 0, "ttl": s.TTL == 0, "moves": s.Moves == 0, "handover": s.Handover == 0} {
			if zero && flags.Changed(name) {
				return cli.Failf(cli.ExitUsage, "--%s must be positive", name)
			}
		}
		if flags.Changed("settle") && s.Settle == 0 {
			s.Settle = -1 // the client takes 0 as unset, and a negative value as no delay
		}
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		p, err := c.Pool(args[0]).Create(ctx, s)
		if err != nil {
			return err
		}
		if f.JSON {
			return cli.AfterWrite(apijson.Write(cmd.OutOrStdout(), poolJSON(p)))
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s has %d partitions, a ttl of %v, %d moves at once, %v to settle, %v for a handover\n",
			p.Name, p.Partitions, p.TTL, p.Moves, p.Settle, p.Handover)
		return cli.AfterWrite(err)
	})
	return cmd
}

func newPoolList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List all pools",
		Long: `List all pools with their numbers of instances, draining instances, owned
partitions and partitions being released. --json prints one object per line.`,
		Example: `  trivet pool ls
  trivet pool ls --json | jq 'select(.instance_count == 0)'`,
		Args: cli.Takes(0, 0),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, _ []string) error {
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		pools, err := c.Pools(ctx)
		if err != nil {
			return err
		}
		if f.JSON {
			for _, p := range pools {
				if err := apijson.Write(cmd.OutOrStdout(), poolJSON(p)); err != nil {
					return err
				}
			}
			return nil
		}
		table := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
		fmt.Fprintln(table, "POOL\tINSTANCES\tDRAINING\tPARTITIONS\tOWNED\tRELEASING")
		for _, p := range pools {
			fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%d\t%d\n", p.Name, p.InstanceCount, p.Draining, p.Partitions, p.Owned, p.Releasing)
		}
		return table.Flush()
	})
	return cmd
}

func newPoolOwner() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "owner NAME KEY",
		Short: "Show which instance owns the partition of a key",
		Long: `Show the owner of a key's partition: instance ID, address, partition and
ownership token, separated by tabs.

The exit status is 1 if the partition has no owner.`,
		Example: `  trivet pool owner carts ann
  trivet pool owner carts ann --json | jq -r .address`,
		Args: cli.Takes(2, 2),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		o, err := c.Pool(args[0]).Owner(ctx, args[1])
		if err != nil {
			return err
		}
		if f.JSON {
			doc := apijson.NewOwnership(o.Partition, "", o.Token, o.Releasing, 0)
			doc.Instance, doc.Address, doc.Remaining = o.Instance, &o.Address, nil
			return apijson.Write(cmd.OutOrStdout(), doc)
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s\t%s\t%d\t%d\n", o.Instance, o.Address, o.Partition, o.Token)
		return err
	})
	return cmd
}

func newPoolDelete() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "delete NAME",
		Short: "Delete a pool",
		Long: `Delete an empty pool. With --force, also remove its instances, which lose their
partitions. Load balancers keep routing to them until the pool is recreated with
other instances.

The exit status is 1 if the pool does not exist or is not empty.`,
		Example: `  trivet pool delete carts`,
		Args:    cli.Takes(1, 1),
	}
	cmd.Flags().BoolVar(&force, "force", false, "delete the pool even if it has instances")
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		if err := c.Pool(args[0]).Delete(ctx, force); err != nil {
			return err
		}
		if f.JSON {
			_, err = fmt.Fprintln(cmd.OutOrStdout(), `{"deleted":true}`)
		} else {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s was deleted\n", connect.Printable(args[0]))
		}
		return cli.AfterWrite(err)
	})
	return cmd
}
