package poolcmd

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/apijson"
)

func newPoolDescribe() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "describe NAME",
		Short: "Show a pool's instances, partitions and load balancers",
		Long: `Show each instance's share of the partitions as a bar, with partitions being
released drawn hollow. Also list the load balancers that follow the pool and the
revision that each has applied. A ready instance that a load balancer does not
use, for example because it fails health checks there, is shown as down.

--json prints one document that includes the owner of every partition.`,
		Example: `  trivet pool describe carts
  trivet pool describe carts --json | jq '.owners[] | .state'`,
		Args: cli.Takes(1, 1),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		p, err := c.Pool(args[0]).Describe(ctx)
		if err != nil {
			return err
		}
		if f.JSON {
			return apijson.Write(cmd.OutOrStdout(), poolStatusJSON(p))
		}
		return printPool(cmd.OutOrStdout(), p)
	})
	return cmd
}

// printPool prints a pool with its instances and partitions.
func printPool(out io.Writer, p client.PoolStatus) error {
	fmt.Fprintf(out, "%s: %d instances, %d of %d partitions owned%s\n", p.Name, p.InstanceCount, p.Owned, p.Partitions, movement(p.PoolInfo))
	if len(p.Instances) > 0 {
		most := 0
		for _, in := range p.Instances {
			most = max(most, in.Owned)
		}
		down := map[string]bool{}
		for _, all := range p.Down {
			for _, d := range all {
				down[d.Instance] = true
			}
		}
		table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
		fmt.Fprintln(table, "\nINSTANCE\tADDRESS\tZONE\tSTATE\tWEIGHT\tEXPIRES IN\tPARTITIONS")
		for _, in := range p.Instances {
			zone := in.Zone
			if zone == "" {
				zone = "-"
			}
			if down[in.ID] && in.State == client.InstanceReady {
				in.State += ", down"
			}
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%d\t%v\t%s\n", in.ID, in.Address, zone, in.State, in.Weight, in.Remaining.Truncate(time.Second/10), share(in, most))
		}
		if err := table.Flush(); err != nil {
			return err
		}
	}
	if len(p.Followers) == 0 {
		_, err := fmt.Fprintln(out, "\nno load balancer follows it")
		return err
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\nFOLLOWER\tREVISION")
	for _, f := range p.Followers {
		fmt.Fprintf(table, "%s\t%d\n", connect.Printable(f.ID), f.Revision)
	}
	if len(p.Down) > 0 {
		fmt.Fprintln(table, "\nDOWN\tAT FOLLOWER\tREASON")
	}
	for _, f := range p.Followers {
		for _, d := range p.Down[f.ID] {
			fmt.Fprintf(table, "%s\t%s\t%s\n", connect.Printable(d.Instance), connect.Printable(f.ID), connect.Printable(d.Reason))
		}
	}
	return table.Flush()
}

// movement describes which partitions of the pool are moving.
func movement(p client.PoolInfo) string {
	switch {
	case p.Releasing > 0:
		return fmt.Sprintf(", %d on their way to another instance", p.Releasing)
	case p.BalanceIn > 0:
		return fmt.Sprintf(", to be balanced in %v", p.BalanceIn.Truncate(time.Second/10))
	}
	return ""
}

// barWidth is the length of the bar of the instance with the most partitions.
const barWidth = 30

// share returns an instance's partition count with a bar, such as "██████░░ 8, 2 to release".
func share(in client.PoolInstance, most int) string {
	width := func(n int) int { return (n*barWidth + most/2) / max(most, 1) }
	all := max(width(in.Owned), min(in.Owned, 1))
	hollow := min(max(width(in.Releasing), min(in.Releasing, 1)), all)
	text := strings.Repeat("█", all-hollow) + strings.Repeat("░", hollow)
	if all > 0 {
		text += " "
	}
	text += fmt.Sprint(in.Owned)
	if in.Releasing > 0 {
		text += fmt.Sprintf(", %d to release", in.Releasing)
	}
	return text
}

func poolStatusJSON(p client.PoolStatus) apijson.PoolStatus {
	return apijson.PoolStatus{
		Pool: poolJSON(p.PoolInfo),
		Instances: apijson.ListOf(p.Instances, func(in client.PoolInstance) apijson.ListedInstance {
			return apijson.ListedInstance{
				ID: in.ID, Address: in.Address, Weight: in.Weight, Zone: in.Zone, State: string(in.State), Token: in.Token, Lease: in.Lease,
				Remaining: apijson.Duration(in.Remaining), Owned: in.Owned, Releasing: in.Releasing,
			}
		}),
		Owners: apijson.ListOf(p.Owners, func(o client.PartitionOwner) apijson.Ownership {
			return apijson.NewOwnership(o.Partition, o.Instance, o.Token, o.Releasing, apijson.Duration(o.Remaining))
		}),
		Followers: apijson.ListOf(p.Followers, func(f client.PoolFollower) apijson.Follower {
			down := apijson.Map(p.Down[f.ID], func(d client.DownInstance) apijson.DownInstance { return apijson.DownInstance(d) })
			return apijson.Follower{ID: f.ID, Revision: f.Revision, Down: down}
		}),
	}
}
