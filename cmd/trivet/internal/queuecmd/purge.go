package queuecmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/queuekey"
)

func newPurge() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "purge NAME",
		Short: "Delete all jobs of a queue",
		Long: `Delete all jobs of a queue, in every state. It works in small batches, so other
writes continue. Jobs that are enqueued meanwhile remain. If it is interrupted,
run it again.`,
		Example: "  trivet queue purge mail --yes",
		Args:    cli.Takes(1, 1),
	}
	yes := cmd.Flags().Bool("yes", false, "do not ask for confirmation")
	cli.NotFromEnv(cmd, "yes")
	clientAction(cmd, func(ctx context.Context, c *client.Client, args []string, asJSON bool) error {
		// Purge needs the same permission, and explains a lack of it in terms of the queue.
		switch jobs, err := c.Count(ctx, client.Prefix(queuekey.Key(args[0], queuekey.Data, ""))); {
		case err != nil && !errors.Is(err, client.ErrPermissionDenied):
			return err
		case jobs > 0:
			fmt.Fprintf(cmd.ErrOrStderr(), "trivet: the revision before this purge is %d\n", c.Revision())
		}
		n, err := bulkChange((*client.Queue).Purge).run(ctx, cmd, c.Queue(args[0]), "deleted ", nil)
		switch {
		case err != nil:
			return err
		case asJSON:
			err = connect.NewJSON(cmd.OutOrStdout()).Encode(map[string]int{"deleted": n})
		case n == 1:
			_, err = fmt.Fprintln(cmd.OutOrStdout(), "deleted 1 job")
		default:
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "deleted %d jobs\n", n)
		}
		return cli.AfterWrite(err)
	})
	purge := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !*yes { // ask before Open, whose signal handler would keep Ctrl-C from ending the prompt
			if err := cli.Ask(cmd, fmt.Sprintf("Delete all jobs of queue %q?", args[0]), "this deletes all jobs of the queue: confirm with --yes", "not purged"); err != nil {
				return err
			}
		}
		return purge(cmd, args)
	}
	return cmd
}

// bulkChange is a client.Queue method that changes many jobs, such as Purge or RetryDead.
type bulkChange func(q *client.Queue, ctx context.Context, progress func(ids []string)) (int, error)

// run makes the change and shows its progress. show, if not nil, prints a changed job.
func (change bulkChange) run(ctx context.Context, cmd *cobra.Command, q *client.Queue, verb string, show func(id string)) (int, error) {
	progress, done := cli.NewProgress(cmd.ErrOrStderr(), ""), 0
	defer progress.End()
	scrolls := show != nil && cli.TerminalOf(cmd.OutOrStdout()) != nil
	n, err := change(q, ctx, func(ids []string) {
		if done += len(ids); !scrolls {
			progress.Show("%s%d jobs", verb, done)
		}
		if show != nil {
			for _, id := range ids {
				show(id)
			}
		}
	})
	if err != nil && n > 0 {
		err = fmt.Errorf("%s%d jobs; run the command again for the rest: %w", verb, n, err)
	}
	return n, err
}
