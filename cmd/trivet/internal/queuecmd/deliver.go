package queuecmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/apijson"
	"trivet/internal/units"
)

func newEnqueue() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "enqueue NAME [VALUE]",
		Short: "Append a job and print its ID",
		Long:  `Append a job and print its ID. If VALUE is omitted or "-", read it from standard` + "\ninput.",
		Example: `  trivet queue enqueue mail '{"to":"ann"}'
  trivet queue enqueue reminders --delay 2h < job.json`,
		Args: cli.Takes(1, 2),
	}
	delay := cmd.Flags().Duration("delay", 0, "make the job ready after this time")
	runAt := cmd.Flags().String("run-at", "", "make the job ready at this RFC 3339 `time`, regardless of outages")
	group := cmd.Flags().String("group", "", "run the job after the earlier jobs of this group")
	unique := cmd.Flags().String("unique", "", "if a job with this `key` has not started, print its ID instead")
	replace := cmd.Flags().Bool("replace", false, "replace the job with the --unique key; a running one is not retried")
	cli.NotFromEnv(cmd, "unique")
	cli.NotFromEnv(cmd, "replace")
	cli.NeedValues(cmd, "unique")
	cmd.MarkFlagsMutuallyExclusive("delay", "run-at")
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		if *replace && *unique == "" {
			return cli.Failf(cli.ExitUsage, "--replace requires --unique, which names the job to replace")
		}
		when := client.Delay(*delay)
		if cmd.Flags().Changed("run-at") {
			ms, err := units.ParseDeadline(*runAt)
			if err != nil {
				return cli.Failf(cli.ExitUsage, "--run-at %w", err)
			}
			when = client.RunAt(time.UnixMilli(int64(ms)))
		}
		value, err := cli.Value(cmd, args) // read before Open, whose signal handler would keep Ctrl-C from ending the read
		if err != nil {
			return err
		}
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		options := []client.EnqueueOption{when, connect.WithNewIdentity()}
		if *group != "" {
			options = append(options, client.Group(*group))
		}
		if *unique != "" {
			options = append(options, client.Unique(*unique))
		}
		if *replace {
			options = append(options, client.Replace())
		}
		id, err := c.Queue(args[0]).Enqueue(ctx, value, options...)
		if err != nil {
			return err
		}
		return report(cmd, f.JSON, "", id)
	})
	return cmd
}

func newReceive() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "receive NAME",
		Short: "Take the oldest ready jobs",
		Long: `Take the oldest ready jobs. Each line has a job's ID, receipt, attempt and value,
separated by tabs. Unprintable text is quoted as a Go string. --json prints one
object per job.

Pass the ID and receipt to ack, nack or extend within the visibility timeout;
otherwise the job is delivered again.

The exit status is 1 if no job is ready in time.`,
		Example: `  trivet queue receive mail --wait 20s --max-attempts 5
  trivet queue receive mail --limit 10 --visibility 5m --json`,
		Args: cli.Takes(1, 1),
	}
	limit := cmd.Flags().Int("limit", 1, "maximum number of jobs, up to 100")
	visibility := cmd.Flags().Duration("visibility", 30*time.Second, "time until an unacknowledged job is delivered again")
	wait := cmd.Flags().Duration("wait", 0, "wait this long for a job")
	maxAttempts := cmd.Flags().Int("max-attempts", 0, "mark jobs dead after this many deliveries (default: unlimited)")
	ordered := cmd.Flags().Bool("ordered", false, "take nothing while any job is in flight or delayed")
	skipSuspects := cmd.Flags().Bool("skip-suspects", false, "leave jobs that may have crashed their workers")
	return action(cmd, func(ctx context.Context, q *client.Queue, _ []string, asJSON bool) error {
		options := []client.ReceiveOption{client.Visibility(*visibility), client.MaxWait(*wait), client.MaxAttempts(*maxAttempts)}
		if *ordered {
			options = append(options, client.Ordered())
		}
		if *skipSuspects {
			options = append(options, client.SkipSuspects())
		}
		jobs, err := q.ReceiveBatch(ctx, *limit, options...)
		if errors.Is(err, client.ErrNotFound) {
			if info, err := q.Info(ctx); err == nil && info.Paused {
				fmt.Fprintln(cmd.ErrOrStderr(), "trivet: the queue is paused; trivet queue resume ends that")
			}
		}
		if err != nil {
			return err
		}
		out := bufio.NewWriter(cmd.OutOrStdout()) // Flush reports any error
		for _, job := range jobs {
			if asJSON {
				j := jobJSON{ID: job.ID(), Attempt: job.Attempt(), Receipt: job.Receipt(), Group: job.Group(), Suspect: job.Suspect()}
				j.Value, j.Value64 = apijson.Split(job.Value())
				_ = connect.NewJSON(out).Encode(j)
			} else {
				fmt.Fprintf(out, "%s\t%s\t%d\t%s\n", connect.Printable(job.ID()), job.Receipt(), job.Attempt(), connect.Printable(job.Value()))
			}
		}
		return cli.AfterWrite(out.Flush())
	})
}

// withReceipt returns a command that changes a received job.
func withReceipt(name, short string) *cobra.Command {
	return &cobra.Command{
		Use:   name + " NAME ID RECEIPT",
		Short: short,
		Long: short + `.

The exit status is 1 if the receipt is no longer valid, for example because the
visibility timeout has expired.`,
		Example: "  trivet queue " + name + ` mail "$id" "$receipt"`,
		Args:    cli.TakesNames(3, 3),
	}
}

func newAck() *cobra.Command {
	cmd := withReceipt("ack", "Delete a received job that is done")
	return action(cmd, func(ctx context.Context, q *client.Queue, args []string, asJSON bool) error {
		if err := q.Ack(ctx, args[1], args[2], connect.WithNewIdentity()); err != nil {
			return err
		}
		return report(cmd, asJSON, "acknowledged ", args[1])
	})
}

func newNack() *cobra.Command {
	cmd := withReceipt("nack", "Return a received job to the queue")
	delay := cmd.Flags().Duration("delay", 0, "make the job ready after this time")
	reason := cmd.Flags().String("error", "", "record why the attempt failed")
	dead := cmd.Flags().Bool("dead", false, "make the job a dead letter")
	refund := cmd.Flags().Bool("refund", false, "do not count this attempt")
	return action(cmd, func(ctx context.Context, q *client.Queue, args []string, asJSON bool) error {
		opts := []client.NackOption{client.WithError(*reason), connect.WithNewIdentity()}
		if *dead {
			opts = append(opts, client.AsDeadLetter())
		}
		if *refund {
			opts = append(opts, client.WithRefund())
		}
		if err := q.Nack(ctx, args[1], args[2], *delay, opts...); err != nil {
			return err
		}
		return report(cmd, asJSON, "released ", args[1])
	})
}

func newExtend() *cobra.Command {
	cmd := withReceipt("extend", "Restart a received job's visibility timeout")
	return action(cmd, func(ctx context.Context, q *client.Queue, args []string, asJSON bool) error {
		if err := q.Extend(ctx, args[1], args[2], connect.WithNewIdentity()); err != nil {
			return err
		}
		return report(cmd, asJSON, "extended ", args[1])
	})
}
