package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/backup"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/sizing"
)

func newBackupVerify() *cobra.Command {
	var f targetFlags
	var from string
	var all bool
	cmd := &cobra.Command{
		Use:   "verify --from TARGET",
		Short: "Verify that a backup can be restored",
		Long: `Load the newest snapshot and check that replaying the log from the previous one
yields the same state. Then restore the latest state in memory, and print how
much memory and disk space a cluster needs for it.

The results are recorded in the backup if it is writable. A running trivet
backup run sees them, and takes a new snapshot if one is needed.

If the target has several histories, each is verified. --cluster selects one.

The exit status is 1 if verification fails.`,
		Example: `  trivet backup verify --from s3://backups/trivet --age-identity key.txt`,
		Args:    cli.Takes(0, 0),
	}
	cmd.Flags().StringVar(&from, "from", "", "directory or bucket that contains the backup")
	cmd.Flags().BoolVar(&all, "all", false, "verify every snapshot, not only the newest")
	f.addReading(cmd)
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, _ []string) error {
		ctx, stop := connect.Interruptible(cmd.Context())
		defer stop()
		stdout, stderr := cmd.OutOrStdout(), cmd.ErrOrStderr()
		histories, _, err := f.histories(ctx, stderr, from)
		if err != nil {
			return err
		}
		if len(histories) == 1 {
			return verifyHistory(ctx, stdout, stderr, histories[0], all)
		}
		var failed error
		for _, series := range histories {
			fmt.Fprintf(stdout, "history %s\n", series[0].Name)
			if err := verifyHistory(ctx, stdout, stderr, series, all); ctx.Err() != nil {
				return ctx.Err()
			} else if err != nil {
				failed = errors.Join(failed, fmt.Errorf("history %s: %w", series[0].Name, err))
			}
			debug.FreeOSMemory() // release this history's state before the next one is loaded
		}
		return failed
	})
	return cmd
}

// verifyHistory verifies the newest snapshot of a history, or all of them, and its latest state.
func verifyHistory(ctx context.Context, stdout, stderr io.Writer, series backup.Series, all bool) error {
	latest, err := series.For(ctx, backup.Moment{})
	if err != nil {
		return err
	}
	var failed error
	for _, a := range series {
		if a.Name == latest.Name {
			a = latest
		} else if !all {
			continue
		}
		fulls, err := a.Fulls(ctx)
		if err != nil {
			return errors.Join(failed, err)
		}
		if len(fulls) == 0 && a != latest {
			continue // an archive without a snapshot is part of a gap
		}
		if !all {
			fulls = fulls[max(0, len(fulls)-1):]
		}
		if len(series) > 1 {
			fmt.Fprintf(stdout, "archive %s\n", a.Name)
		}
		v := a.Verifier()
		failed = errors.Join(failed, verifyArchive(ctx, stdout, stderr, v, fulls))
		if err := v.Save(ctx); err != nil && ctx.Err() == nil {
			fmt.Fprintf(stderr, "trivet: warning: the results were not recorded in the backup: %v\n", err)
		}
	}
	return failed
}

// verifyArchive verifies the given snapshots and the latest state. It prints the successes and returns the failures.
func verifyArchive(ctx context.Context, stdout, stderr io.Writer, v *backup.Verifier, fulls []backup.Full) error {
	var failures []error
	known := func(err error) bool {
		return slices.ContainsFunc(failures, func(f error) bool { return f.Error() == err.Error() })
	}
	for _, full := range fulls {
		result, err := v.Snapshot(ctx, full)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err == nil {
			how := fmt.Sprintf("%d log entries replayed", full.Index-result.Base)
			if result.Gap {
				how = "and has a gap before it"
			}
			_, err = fmt.Fprintf(stdout, "revision %d of %s is good, %s\n", full.Revision, full.At.Format(time.RFC3339), how)
		}
		if err != nil && !known(err) {
			failures = append(failures, err)
		}
	}
	last, err := v.Latest(ctx)
	if err == nil {
		warnSkipped(stderr, slices.DeleteFunc(last.Skipped, known))
		_, err = fmt.Fprintf(stdout, "the last state, revision %d of %s, can be restored\n%s", last.Revision, last.At.Format(time.RFC3339), restoreNeeds(last))
		if last.Keys == 0 {
			fmt.Fprintf(stderr, "trivet: warning: the last state, revision %d of %s, has no keys\n", last.Revision, last.At.Format(time.RFC3339))
		}
	}
	if err != nil && !known(err) {
		failures = append(failures, err)
	}
	return errors.Join(failures...)
}

// restoreNeeds describes the resources that restoring a state takes.
func restoreNeeds(r backup.Restored) string {
	mib := func(bytes uint64) uint64 { return (bytes + 1<<20 - 1) >> 20 }
	memory, disk := sizing.RestoreNeeds(r.FileBytes, r.HeapBytes)
	return fmt.Sprintf(`it has %d MiB of data in a snapshot of %d MiB, for which trivet restore needs temporary space (--spool)
an empty member needs %d MiB of memory and %d MiB of disk space to restore it
to accept more data under --quota auto, it needs over %d MiB of memory and %d MiB of disk space
`, mib(r.DataBytes), mib(r.FileBytes), mib(memory), mib(disk), mib(max(memory, sizing.MemoryFor(r.DataBytes, r.ReservedBytes))), mib(max(disk, sizing.DiskFor(r.DataBytes))))
}
