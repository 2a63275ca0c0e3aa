package queuecmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

// New returns the queue command.
func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "queue COMMAND",
		Short: "Enqueue, receive and manage jobs",
		Long: `A queue delivers each job at least once, in commit order. A received job stays in
flight until it is acknowledged, released, or its visibility timeout expires.
Queues need not be created.`,
		Example: `  trivet queue enqueue mail '{"to":"ann"}'
  trivet queue receive mail --wait 20s
  trivet queue ack mail ID RECEIPT
  trivet queue status mail`,
		Args: cli.Takes(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.Failf(cli.ExitUsage, "missing subcommand: %s enqueue, receive, ack, nack, extend, list, status, job, jobs, dead, retry, delete, purge, pause, resume or retention", cmd.CommandPath())
		},
	}
	cmd.AddCommand(newEnqueue(), newReceive(), newAck(), newNack(), newExtend(), newList(), newStatus(), newJob(), newJobs(), newDead(), newRetry(),
		newDelete(), newPurge(), newPause(), newResume(), newRetention())
	return cmd
}

// action adds the cluster flags, and makes cmd call run with the queue that its first argument names.
func action(cmd *cobra.Command, run func(ctx context.Context, q *client.Queue, args []string, asJSON bool) error) *cobra.Command {
	return clientAction(cmd, func(ctx context.Context, c *client.Client, args []string, asJSON bool) error {
		return run(ctx, c.Queue(args[0]), args, asJSON)
	})
}

// clientAction is like action, but passes the client.
func clientAction(cmd *cobra.Command, run func(ctx context.Context, c *client.Client, args []string, asJSON bool) error) *cobra.Command {
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		return run(ctx, c, args, f.JSON)
	})
	return cmd
}

// jobJSON is a job in the format of the HTTP API.
type jobJSON struct {
	ID      string  `json:"id"`
	Value   *string `json:"value,omitempty"`
	Value64 []byte  `json:"value64,omitempty"`
	Attempt int     `json:"attempt,omitempty"`
	Receipt string  `json:"receipt,omitempty"`
	Group   string  `json:"group,omitempty"`
	Error   string  `json:"error,omitempty"`
	Suspect bool    `json:"suspect,omitempty"`
}

// report prints the ID of a job that a write has changed, after a verb if there is one.
func report(cmd *cobra.Command, asJSON bool, verb, id string) (err error) {
	if asJSON {
		err = connect.NewJSON(cmd.OutOrStdout()).Encode(jobJSON{ID: id})
	} else {
		_, err = fmt.Fprintln(cmd.OutOrStdout(), verb+connect.Printable(id))
	}
	return cli.AfterWrite(err)
}
