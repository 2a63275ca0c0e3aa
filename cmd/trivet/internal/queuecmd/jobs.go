package queuecmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/apijson"
)

// jobInfoJSON is the state of a job in the format of the HTTP API.
type jobInfoJSON struct {
	jobJSON
	State     client.JobState `json:"state"`
	Attempts  int             `json:"attempts"`
	Unique    string          `json:"unique,omitempty"`
	Remaining string          `json:"remaining,omitempty"`
	RunAt     string          `json:"run_at,omitempty"`
}

func infoOf(job client.JobInfo) jobInfoJSON {
	j := jobInfoJSON{
		ID: job.ID, Group: job.Group, Error: job.Error,
		State: job.State, Attempts: job.Attempts, Unique: job.Unique, Remaining: optional(job.Remaining),
	}
	j.Value, j.Value64 = apijson.Split(job.Value)
	if !job.RunAt.IsZero() {
		j.RunAt = job.RunAt.Format(time.RFC3339Nano)
	}
	return j
}

// optional formats a duration, or returns "" if it is 0.
func optional(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return d.String()
}

func newJob() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "job NAME ID",
		Short:   "Show the state of a job",
		Long:    "Show the state of a job.\n\nThe exit status is 1 if the job does not exist, as after it is done.",
		Example: `  trivet queue job mail "$id"`,
		Args:    cli.TakesNames(2, 2),
	}
	return action(cmd, func(ctx context.Context, q *client.Queue, args []string, asJSON bool) error {
		job, err := q.Job(ctx, args[1])
		if err != nil {
			return err
		}
		j := infoOf(job)
		if asJSON {
			return connect.NewJSON(cmd.OutOrStdout()).Encode(j)
		}
		var text strings.Builder
		for _, line := range [][2]string{
			{"state:", string(j.State)}, {"attempts:", fmt.Sprint(j.Attempts)}, {"remaining:", j.Remaining}, {"run at:", j.RunAt},
			{"group:", j.Group}, {"unique:", j.Unique}, {"error:", j.Error}, {"value:", string(job.Value)},
		} {
			if line[1] != "" {
				fmt.Fprintf(&text, "%-11s %s\n", line[0], connect.Printable(line[1]))
			}
		}
		_, err = fmt.Fprint(cmd.OutOrStdout(), text.String())
		return err
	})
}

func newJobs() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "jobs NAME STATE",
		Short: "List the jobs in a state",
		Long: `List the jobs that are ready, in_flight, delayed, blocked or dead, oldest first.
Each line has a job's ID, attempts, group, value and last error, separated by
tabs. --json prints one object per job.`,
		Example: "  trivet queue jobs mail delayed",
		Args:    cli.TakesNames(2, 2),
	}
	return action(cmd, func(ctx context.Context, q *client.Queue, args []string, asJSON bool) error {
		state := strings.NewReplacer("-", "_", " ", "_").Replace(strings.ToLower(args[1])) // also accept "in flight", as queue status and queue list print it
		for job, err := range q.Jobs(ctx, client.JobState(state)) {
			if err == nil && asJSON {
				err = connect.NewJSON(cmd.OutOrStdout()).Encode(infoOf(job))
			} else if err == nil {
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s\t%d\t%s\t%s\t%s\n",
					connect.Printable(job.ID), job.Attempts, connect.Printable(job.Group), connect.Printable(job.Value), connect.Printable(job.Error))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}
