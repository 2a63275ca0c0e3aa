package poolcmd

import (
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pool COMMAND",
		Short: "Pools of service instances: who is in them, and who owns what",
		Long: `A pool is the instances of one service behind a load balancer. They join and
leave as the load goes, and each partition of the service's data belongs to one
of them at a time.

run starts an instance and keeps it in the pool; haproxy has a HAProxy follow
the pool. The others show and change what there is.`,
		Example: `  trivet pool create carts
  trivet pool haproxy --pool carts --print-config > haproxy.cfg
  trivet pool haproxy --pool carts &
  trivet pool run carts --address 10.0.0.1:8080 --health /healthz -- ./carts
  trivet pool describe carts`,
		Args: cli.Takes(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.Failf(cli.ExitUsage, "a command is missing: %s create, ls, describe, owner, drain, delete, run or haproxy", cmd.CommandPath())
		},
	}
	cmd.AddCommand(newPoolCreate(), newPoolList(), newPoolDescribe(), newPoolOwner(), newPoolDrain(), newPoolDelete(), newPoolRun(), newPoolHAProxy())
	return cmd
}

// poolJSON is a pool in the format of the HTTP API.
type poolJSON struct {
	Name          string `json:"name"`
	Partitions    int    `json:"partitions"`
	TTL           string `json:"ttl"`
	Moves         int    `json:"moves"`
	Settle        string `json:"settle"`
	Handover      string `json:"handover"`
	InstanceCount int    `json:"instance_count"`
	Draining      int    `json:"draining"`
	Owned         int    `json:"owned"`
	Releasing     int    `json:"releasing"`
	BalanceIn     string `json:"balance_in,omitempty"`
}

func poolJSONOf(p client.PoolInfo) poolJSON {
	j := poolJSON{
		Name: p.Name, Partitions: p.Partitions, TTL: p.TTL.String(), Moves: p.Moves, Settle: p.Settle.String(), Handover: p.Handover.String(),
		InstanceCount: p.InstanceCount, Draining: p.Draining, Owned: p.Owned, Releasing: p.Releasing,
	}
	if p.BalanceIn > 0 {
		j.BalanceIn = p.BalanceIn.String()
	}
	return j
}

func newPoolCreate() *cobra.Command {
	var s client.PoolSettings
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Make a pool, or change its settings",
		Long: `Make a pool or, where it is there, change the settings that are given.

Exit status 1 where the pool has another number of partitions, which is fixed
for as long as it lives.`,
		Example: `  trivet pool create carts
  trivet pool create carts --ttl 5s --handover 30s`,
		Args: cli.Takes(1, 1),
	}
	flags := cmd.Flags()
	flags.IntVar(&s.Partitions, "partitions", 0, "how many parts the service's data have, 1 to 4096 (default 256)")
	flags.DurationVar(&s.TTL, "ttl", 0, "an instance is out this long after it was last heard of (default 10s)")
	flags.IntVar(&s.Moves, "moves", 0, "how many partitions change hands at once to balance the pool (default 16)")
	flags.DurationVar(&s.Settle, "settle", 0, "wait this long after an instance came before balancing (default 1s)")
	flags.DurationVar(&s.Handover, "handover", 0, "how long an owner may take to release a partition (default 10s)")
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		for name, zero := range map[string]bool{"partitions": s.Partitions == 0, "ttl": s.TTL == 0, "moves": s.Moves == 0, "handover": s.Handover == 0} {
			if zero && flags.Changed(name) {
				return cli.Failf(cli.ExitUsage, "--%s must be more than zero", name)
			}
		}
		if flags.Changed("settle") && s.Settle == 0 {
			s.Settle = -1 // -1 means no wait; 0 would mean that nothing is given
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
			return cli.AfterWrite(connect.NewJSON(cmd.OutOrStdout()).Encode(poolJSONOf(p)))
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
		Long: `List all pools: a line for each, with how many instances it has and how many of
them drain, and how many of its partitions have an owner and how many of these
were asked to release them. --json prints one a line.`,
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
			encoder := connect.NewJSON(cmd.OutOrStdout())
			for _, p := range pools {
				if err := encoder.Encode(poolJSONOf(p)); err != nil {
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
		Long: `Show which instance owns the partition that a key belongs to: its id and
address, the partition and the ownership's token, with tabs between them.

Exit status 1 where nobody does at the moment.`,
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
			return connect.NewJSON(cmd.OutOrStdout()).Encode(struct {
				Partition int    `json:"partition"`
				Instance  string `json:"instance"`
				Address   string `json:"address"`
				Token     uint64 `json:"token"`
				State     string `json:"state"`
			}{o.Partition, o.Instance, o.Address, o.Token, ownershipState(o)})
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s\t%s\t%d\t%d\n", o.Instance, o.Address, o.Partition, o.Token)
		return err
	})
	return cmd
}

// ownershipState returns the state of a partition in the format of the HTTP API.
func ownershipState(o client.PartitionOwner) string {
	if o.Releasing {
		return "releasing"
	}
	return "owned"
}

func newPoolDrain() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "drain NAME ID",
		Short: "Take an instance out without losing a request",
		Long: `Ask an instance to release its partitions, and the load balancers to send it
nothing more; then wait until both are done. After that it can be stopped. The
drain goes on whether or not this waits for it.

Exit status 1 where it was not done within --wait; what is missing is on
standard error.`,
		Example: `  trivet pool drain carts 10.0.0.1:8080
  trivet pool drain carts 10.0.0.1:8080 --wait 0s`,
		Args: cli.TakesNames(2, 2),
	}
	cmd.Flags().DurationVar(&wait, "wait", 30*time.Second, "wait this long at most, 0s for not at all")
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		if wait < 0 {
			return cli.Failf(cli.ExitUsage, "--wait must not be negative")
		}
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		s, err := c.Pool(args[0]).Drain(ctx, args[1], wait)
		if err != nil {
			return err
		}
		if f.JSON {
			err = connect.NewJSON(cmd.OutOrStdout()).Encode(struct {
				ID         string               `json:"id"`
				State      client.InstanceState `json:"state"`
				Partitions int                  `json:"partitions"`
				WaitingFor []string             `json:"waiting_for"`
			}{s.ID, s.State, s.Partitions, append([]string{}, s.WaitingFor...)})
		} else if s.Done() {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s is %s: it gets nothing more\n", connect.Printable(s.ID), s.State)
		}
		switch {
		case err != nil:
			return cli.AfterWrite(err)
		case s.Done() || wait == 0:
			return nil
		}
		return cli.Failf(cli.ExitNo, "%s still drains: %s", connect.Printable(s.ID), waitingFor(s))
	})
	return cmd
}

// waitingFor returns what a drain still waits for.
func waitingFor(s client.DrainStatus) string {
	var missing []string
	if s.Partitions > 0 {
		missing = append(missing, fmt.Sprintf("it has %d partitions to release", s.Partitions))
	}
	if len(s.WaitingFor) > 0 {
		missing = append(missing, "to be taken out by "+strings.Join(s.WaitingFor, ", "))
	}
	return strings.Join(missing, "; ")
}

func newPoolDelete() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "delete NAME",
		Short: "Delete a pool",
		Long: `Delete a pool that has no instances; with --force, one that has. These are then
in no pool, and own nothing. Load balancers that follow it keep sending them
requests until the pool is there again and has others.

Exit status 1 where there is no such pool, or it has instances.`,
		Example: `  trivet pool delete carts`,
		Args:    cli.Takes(1, 1),
	}
	cmd.Flags().BoolVar(&force, "force", false, "delete it with the instances that are in it")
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
