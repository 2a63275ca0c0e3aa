package queuecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/apijson"
)

func queueJSON(q client.QueueInfo) apijson.Queue {
	return apijson.Queue{
		Revision: q.Revision, Ready: q.Ready, InFlight: q.InFlight, Delayed: q.Delayed, Dead: q.Dead, Blocked: q.Blocked,
		OldestReadySeconds: uint64(q.OldestReady.Seconds()), OldestBlockedSeconds: uint64(q.OldestBlocked.Seconds()),
		OldestBlockedGroup: q.OldestBlockedGroup, Paused: q.Paused, DeadRetention: apijson.Duration(q.DeadRetention),
	}
}

// timedOut is the error that the cluster records for a job whose worker neither acknowledged nor released it in
// time.
const timedOut = "the visibility timeout expired"

func newList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the queues that have jobs",
		Long:    "List the queues that have jobs or settings. --json prints one object per line,\nwith all that queue status reports.",
		Example: "  trivet queue list",
		Args:    cli.Takes(0, 0),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, _ []string) error {
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		table := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
		if !f.JSON {
			fmt.Fprintln(table, "NAME\tREADY\tIN FLIGHT\tDELAYED\tDEAD")
		}
		for q, err := range c.Queues(ctx) {
			if err == nil && f.JSON {
				doc := queueJSON(q)
				doc.Named = apijson.NewNamed(q.Name)
				err = apijson.Write(cmd.OutOrStdout(), doc)
			} else if err == nil {
				fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%d\n", connect.Printable(q.Name), q.Ready, q.InFlight, q.Delayed, q.Dead)
				if q.Blocked > 0 { // printed as a note, because scripts rely on the table's columns
					fmt.Fprintf(cmd.ErrOrStderr(), "trivet: %s also has %d blocked in groups: see trivet queue status\n", connect.Printable(q.Name), q.Blocked)
				}
				if q.Paused {
					fmt.Fprintf(cmd.ErrOrStderr(), "trivet: %s is paused\n", connect.Printable(q.Name))
				}
			}
			if err != nil {
				return err
			}
		}
		return table.Flush()
	})
	return cmd
}

func newStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status NAME",
		Short: "Count the jobs in each state",
		Long: `Count the jobs that are ready, in flight, delayed and dead. If there is a backlog,
also show how many jobs are blocked by their group, and how long the oldest ready
and blocked jobs have waited. A pause and a retention are shown too.`,
		Example: "  trivet queue status mail",
		Args:    cli.Takes(1, 1),
	}
	return action(cmd, func(ctx context.Context, q *client.Queue, _ []string, asJSON bool) error {
		s, err := q.Info(ctx)
		if err != nil {
			return err
		}
		if asJSON {
			return apijson.Write(cmd.OutOrStdout(), queueJSON(s))
		}
		text := fmt.Sprintf("ready:      %d\nin flight:  %d\ndelayed:    %d\ndead:       %d\n", s.Ready, s.InFlight, s.Delayed, s.Dead)
		if s.Blocked > 0 {
			text += fmt.Sprintf("blocked:    %d\n", s.Blocked)
		}
		if s.OldestReady > 0 {
			text += fmt.Sprintf("oldest:     %v\n", s.OldestReady)
		}
		if s.OldestBlocked > 0 {
			text += fmt.Sprintf("waiting:    %v in group %s\n", s.OldestBlocked, connect.Printable(s.OldestBlockedGroup))
		}
		if s.Paused {
			text += "paused:     yes\n"
		}
		if s.DeadRetention > 0 {
			text += fmt.Sprintf("retention:  %v\n", s.DeadRetention)
		}
		_, err = fmt.Fprint(cmd.OutOrStdout(), text)
		return err
	})
}

func newDead() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dead NAME",
		Short: "List the jobs that have used up their attempts",
		Long: `List the dead jobs, oldest first. Each line has a job's ID, attempts and value,
and the last error if its worker reported one, separated by tabs. --json also
reports visibility timeouts. Jobs become dead through receive --max-attempts or
nack --dead, and stay until they are retried or deleted, or their retention ends.`,
		Example: "  trivet queue dead mail",
		Args:    cli.Takes(1, 1),
	}
	return action(cmd, func(ctx context.Context, q *client.Queue, _ []string, asJSON bool) error {
		for job, err := range q.DeadLetters(ctx) {
			if err == nil && asJSON {
				j := jobJSON{ID: job.ID, Attempt: job.Attempts, Error: job.Error}
				j.Value, j.Value64 = apijson.Split(job.Value)
				err = connect.NewJSON(cmd.OutOrStdout()).Encode(j)
			} else if err == nil {
				line := fmt.Sprintf("%s\t%d\t%s", connect.Printable(job.ID), job.Attempts, connect.Printable(job.Value))
				if job.Error != "" && job.Error != timedOut { // without a worker's error, keep the three columns that older scripts expect
					line += "\t" + connect.Printable(job.Error)
				}
				_, err = fmt.Fprintln(cmd.OutOrStdout(), line)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func newRetry() *cobra.Command {
	return manage(&cobra.Command{
		Use:   "retry NAME [ID]",
		Short: "Make a dead or delayed job ready",
		Long: `Make a dead or delayed job ready, and reset its attempts.

The exit status is 1 if the queue has no such job.`,
		Example: `  trivet queue retry mail "$id"
  trivet queue retry mail --all-dead`,
	}, "requeued ", (*client.Queue).Retry, (*client.Queue).RetryDead)
}

func newDelete() *cobra.Command {
	return manage(&cobra.Command{
		Use:   "delete NAME [ID]",
		Short: "Delete a job",
		Long: `Delete a job in any state. A worker that has received it can no longer
acknowledge it.

The exit status is 1 if the job does not exist.`,
		Example: `  trivet queue delete mail "$id"
  trivet queue delete mail --all-dead`,
	}, "deleted ", (*client.Queue).Delete, (*client.Queue).DeleteDead)
}

// manage makes cmd apply a change to one job or to all dead jobs.
func manage(cmd *cobra.Command, verb string, change func(*client.Queue, context.Context, string, ...client.WriteOption) error, changeDead bulkChange) *cobra.Command {
	allDead := cmd.Flags().Bool("all-dead", false, cmd.Name()+" every dead job")
	cli.NotFromEnv(cmd, "all-dead")
	cmd.Args = cobra.MatchAll(cli.TakesNames(1, 2), func(_ *cobra.Command, args []string) error {
		if *allDead == (len(args) == 2) {
			return errors.New("expected either a job ID or --all-dead")
		}
		return nil
	})
	return action(cmd, func(ctx context.Context, q *client.Queue, args []string, asJSON bool) error {
		if !*allDead {
			if err := change(q, ctx, args[1], connect.WithNewIdentity()); err != nil {
				return err
			}
			return report(cmd, asJSON, verb, args[1])
		}
		var printing error
		_, err := changeDead.run(ctx, cmd, q, verb, func(id string) { printing = cmp.Or(printing, report(cmd, asJSON, verb, id)) })
		return cmp.Or(err, printing)
	})
}
