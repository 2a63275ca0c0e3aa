package queuecmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/units"
)

func newPause() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "pause NAME",
		Short:   "Stop delivering a queue's jobs",
		Long:    "Stop delivering a queue's jobs until it is resumed. Running jobs finish, and new\nones can be enqueued.",
		Example: "  trivet queue pause mail",
		Args:    cli.Takes(1, 1),
	}
	return action(cmd, func(ctx context.Context, q *client.Queue, args []string, asJSON bool) error {
		if err := q.Pause(ctx); err != nil {
			return err
		}
		warnIfEmpty(ctx, cmd, q)
		return reportSetting(cmd, asJSON, "paused", true, "paused "+connect.Printable(args[0]))
	})
}

func newResume() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "resume NAME",
		Short:   "Deliver a paused queue's jobs again",
		Long:    "Deliver a paused queue's jobs again.",
		Example: "  trivet queue resume mail",
		Args:    cli.Takes(1, 1),
	}
	return action(cmd, func(ctx context.Context, q *client.Queue, args []string, asJSON bool) error {
		if err := q.Resume(ctx); err != nil {
			return err
		}
		warnIfEmpty(ctx, cmd, q)
		return reportSetting(cmd, asJSON, "paused", false, "resumed "+connect.Printable(args[0]))
	})
}

func newRetention() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "retention NAME DURATION",
		Short: "Set how long dead letters are kept",
		Long: `Delete each dead letter DURATION after it died. For existing ones, the time
starts now. 0s keeps them, which is the default.`,
		Example: "  trivet queue retention mail 14d",
		Args:    cli.Takes(2, 2),
	}
	return action(cmd, func(ctx context.Context, q *client.Queue, args []string, asJSON bool) error {
		d, err := units.ParseDuration(args[1])
		if err != nil {
			return cli.Failf(cli.ExitUsage, "invalid retention %q: %w", args[1], err)
		}
		if err := q.SetDeadRetention(ctx, d); err != nil {
			return err
		}
		warnIfEmpty(ctx, cmd, q)
		text := "dead letters are kept for " + args[1]
		if d == 0 {
			text = "dead letters are kept until they are retried or deleted"
		}
		return reportSetting(cmd, asJSON, "dead_retention", d.String(), text)
	})
}

// warnIfEmpty warns if the queue has no jobs, because its name may be mistyped. Queues need not be created, so
// changing a setting succeeds for any name.
func warnIfEmpty(ctx context.Context, cmd *cobra.Command, q *client.Queue) {
	if info, err := q.Info(ctx); err == nil && info.Ready+info.InFlight+info.Delayed+info.Blocked+info.Dead == 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "trivet: warning: queue %q has no jobs; check its name with trivet queue list\n", info.Name)
	}
}

// reportSetting prints the new value of a setting as JSON, or else prints text.
func reportSetting[V bool | string](cmd *cobra.Command, asJSON bool, name string, value V, text string) (err error) {
	if asJSON {
		err = connect.NewJSON(cmd.OutOrStdout()).Encode(map[string]V{name: value})
	} else {
		_, err = fmt.Fprintln(cmd.OutOrStdout(), text)
	}
	return cli.AfterWrite(err)
}
