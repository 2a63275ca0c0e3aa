package poolcmd

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/apijson"
)

// defaultDrain is the time limit for a drain, unless the pool's handover time requires more.
const defaultDrain = 30 * time.Second

// drainTime returns the default time limit for a drain in a pool with this handover time.
func drainTime(handover time.Duration) time.Duration {
	return max(defaultDrain, handover+20*time.Second)
}

func newPoolDrain() *cobra.Command {
	var wait time.Duration
	var hold bool
	cmd := &cobra.Command{
		Use:   "drain NAME ID",
		Short: "Drain an instance without dropping requests",
		Long: `Ask an instance to release its partitions and the load balancers to stop routing
to it, then wait for both. The instance can then be stopped safely. The drain
continues if this command exits.

The instance stays drained until undrain, even if it hangs, expires, or crashes
under run. Stopping and starting it creates a new instance, which is ready
unless --hold was given.

The exit status is 1 if the drain does not finish within --wait. The pending
steps are printed to standard error.`,
		Example: `  trivet pool drain carts 10.0.0.1:8080
  trivet pool drain carts 10.0.0.1:8080 --hold --wait 0s`,
		Args: cli.TakesNames(2, 2),
	}
	cmd.Flags().DurationVar(&wait, "wait", defaultDrain, "maximum time to wait, by default at least the pool's handover time plus 20s; 0s returns immediately")
	cmd.Flags().BoolVar(&hold, "hold", false, "keep the ID drained across restarts")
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
		pool := c.Pool(args[0])
		if hold {
			if err := pool.Hold(ctx, args[1]); err != nil {
				return err
			}
		}
		s, err := pool.Drain(ctx, args[1], wait)
		if err == nil && !s.Done() && s.State != client.InstanceReady && !cmd.Flags().Changed("wait") {
			if info, failed := pool.Describe(ctx); failed == nil && drainTime(info.Handover) > wait {
				fmt.Fprintf(cmd.ErrOrStderr(), "trivet: still draining: %s\n", waitingFor(s))
				if s, err = pool.Drain(ctx, args[1], drainTime(info.Handover)-wait); errors.Is(err, client.ErrPoolNotFound) {
					s.State, err = client.InstanceLeft, nil
				}
			}
		}
		if err != nil {
			return err
		}
		if f.JSON {
			err = apijson.Write(cmd.OutOrStdout(), apijson.Drain{ID: s.ID, State: string(s.State), Partitions: s.Partitions, WaitingFor: s.WaitingFor})
		} else if s.Done() {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s is %s: it receives no more traffic\n", connect.Printable(s.ID), s.State)
		}
		switch {
		case err != nil:
			return cli.AfterWrite(err)
		case s.Done() || wait == 0:
			return nil
		case s.State == client.InstanceReady:
			return cli.Failf(cli.ExitNo, "%s was undrained before the drain finished", connect.Printable(s.ID))
		}
		return cli.Failf(cli.ExitNo, "%s is still draining: %s", connect.Printable(s.ID), waitingFor(s))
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
		var ids []string
		for _, id := range s.WaitingFor {
			ids = append(ids, connect.Printable(id))
		}
		missing = append(missing, "waiting for removal by "+strings.Join(ids, ", "))
	}
	return strings.Join(missing, "; ")
}

func newPoolUndrain() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "undrain NAME ID",
		Short: "Return a drained instance to service",
		Long: `Let a drained instance receive requests and partitions again, and remove the hold
on its ID. "trivet list pools/NAME/holds/" shows the holds.

The exit status is 1 if the pool has neither an instance nor a hold with this ID.`,
		Example: `  trivet pool undrain carts 10.0.0.1:8080`,
		Args:    cli.TakesNames(2, 2),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		if err := c.Pool(args[0]).Undrain(ctx, args[1]); err != nil {
			return err
		}
		if f.JSON {
			_, err = fmt.Fprintln(cmd.OutOrStdout(), `{"undrained":true}`)
		} else {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s is no longer drained\n", connect.Printable(args[1]))
		}
		return cli.AfterWrite(err)
	})
	return cmd
}
