package backupcmd

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/backup"
	"trivet/cmd/trivet/internal/backup/target"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

// NewBackup returns the backup command.
func NewBackup() *cobra.Command {
	var f targetFlags
	var to, spool string
	cmd := &cobra.Command{
		Use:   "backup --to TARGET",
		Short: "Take a one-off or continuous backup",
		Long: `Take one snapshot of the cluster, store it in TARGET, and read it back to verify
it. TARGET is a directory or an S3 bucket (s3://BUCKET/PREFIX).

For continuous backups with point-in-time restore, use trivet backup run.`,
		Example: `  trivet backup --to /mnt/backups
  trivet backup run --to s3://backups/trivet
  trivet backup list --from s3://backups/trivet
  trivet restore --from s3://backups/trivet --to 48211 -o state.snapshot`,
		Args: cli.Takes(0, 0),
	}
	cluster := connect.AddClusterFlags(cmd)
	cmd.Flags().StringVar(&to, "to", "", "directory or bucket to write the backup to")
	addSpool(cmd, &spool)
	f.addWriting(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, _ []string) error {
		if to == "" {
			return cli.Failf(cli.ExitUsage, "--to is missing: specify a directory or bucket, or a subcommand: %s run, list or verify", cmd.CommandPath())
		}
		t, keys, err := f.open("to", to)
		if err != nil {
			return err
		}
		c, ctx, end, err := cluster.Open(cmd, true)
		if err != nil {
			return err
		}
		defer end()
		about, err := c.Cluster(ctx)
		if err != nil {
			return err
		}
		p := cli.NewProgress(cmd.ErrOrStderr(), "saved")
		cfg := backup.Config{Source: c, Target: t, Keys: keys, Spool: spool, Logger: cli.NewLogger(cmd.ErrOrStderr(), "warn", "text")}
		archive, full, err := backup.New(cfg).Once(ctx, about.ID, p.Update)
		p.End()
		if err != nil {
			return cli.WithStatus(cli.ExitNo, err)
		}
		if cluster.JSON {
			return connect.NewJSON(cmd.OutOrStdout()).Encode(fullJSONOf(archive.Name, full, "read"))
		}
		encrypted := "not encrypted"
		if full.Encrypted {
			encrypted = "encrypted"
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "backed up revision %d to %s, %d bytes, %s, read back\n", full.Revision, archive.Where(full), full.Bytes, encrypted)
		return err
	})
	cmd.AddCommand(newBackupRun(), newBackupList(), newBackupVerify())
	return cmd
}

func addSpool(cmd *cobra.Command, spool *string) {
	cmd.Flags().StringVar(spool, "spool", "", "temporary directory with space for one snapshot (default: TMPDIR)")
	_ = cmd.MarkFlagDirname("spool")
}

// backupRunFlags holds the flags of backup run.
type backupRunFlags struct {
	*connect.Flags
	targetFlags
	to, spool              string
	metrics                backupMetrics
	every, fullEvery, keep time.Duration
	verify, level, format  *cli.Choice
}

func newBackupRun() *cobra.Command {
	f := &backupRunFlags{}
	cmd := &cobra.Command{
		Use:   "run --to TARGET",
		Short: "Back up the cluster continuously",
		Long: `Continuously copy the cluster's log and periodic snapshots to TARGET, a
directory or an S3 bucket (s3://BUCKET/PREFIX), so that any point in time can be
restored.

Each snapshot is verified by replaying the log from the previous one. This needs
as much memory as a cluster member; --verify read only compares checksums.

Run it with an admin token on any machine that can reach the cluster. It exits
if the target is not writable at startup, and retries later failures. It
continues an existing archive if the cluster has the same history, and otherwise
starts a new one. Several instances can share a target.`,
		Example: `  trivet backup run --to /mnt/backups
  trivet backup run --to s3://backups/trivet --keep 90d
  trivet backup run --to s3://backups --s3-endpoint https://s3.example.com`,
		Args: cli.Takes(0, 0),
	}
	f.Flags = connect.AddConnectionFlags(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.to, "to", "", "directory or bucket to write the backup to")
	flags.DurationVar(&f.every, "every", 10*time.Second, "interval between log uploads, from 1s to 1m")
	flags.DurationVar(&f.fullEvery, "full-every", 6*time.Hour, "interval between snapshots, at least 1m")
	flags.DurationVar(&f.keep, "keep", 30*24*time.Hour, "retention period, at least 1d; 0 keeps everything")
	f.verify = cli.ChoiceFlag(cmd, "verify", "how to verify snapshots", "replay", "read")
	flags.StringVar(&f.metrics.file, "metrics-file", "", "write metrics to this .prom file for node_exporter's textfile collector")
	flags.StringVar(&f.metrics.address, "metrics-listen", "", "serve /metrics at this HOST:PORT, over plain HTTP without authentication")
	addSpool(cmd, &f.spool)
	f.addWriting(cmd)
	f.addIdentity(cmd)
	f.level = cli.ChoiceFlag(cmd, "log-level", "minimum log level", "info", "debug", "warn", "error")
	f.format = cli.ChoiceFlag(cmd, "log-format", "log format", "text", "json")
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, _ []string) error { return f.run(cmd) })
	return cmd
}

func (f *backupRunFlags) run(cmd *cobra.Command) error {
	switch {
	case f.to == "":
		return cli.Failf(cli.ExitUsage, "--to is missing: specify a directory or bucket")
	case f.every < time.Second || f.every > time.Minute:
		return cli.Failf(cli.ExitUsage, "--every is %v, but must be between 1s and 1m", f.every)
	case f.fullEvery < time.Minute:
		return cli.Failf(cli.ExitUsage, "--full-every is %v, but must be at least 1m", f.fullEvery)
	case f.keep != 0 && f.keep < 24*time.Hour:
		return cli.Failf(cli.ExitUsage, "--keep is %v, but must be at least 1d, or 0 to keep everything", f.keep)
	}
	t, keys, err := f.targetFlags.open("to", f.to)
	if err != nil {
		return err
	}
	if err := keys.CheckPair(); err != nil {
		return cli.WithStatus(cli.ExitUsage, err)
	}
	logger := cli.NewLogger(cmd.ErrOrStderr(), f.level.Value, f.format.Value)
	cfg := backup.Config{
		Target: t, Keys: keys, Every: f.every, FullEvery: f.fullEvery, Keep: f.keep,
		Replay: f.verify.Value == "replay", Spool: f.spool, Logger: logger,
	}
	report, stopMetrics, err := f.metrics.start(target.Label(t), logger)
	if err != nil {
		return err
	}
	defer stopMetrics()
	cfg.Report = report
	f.Flags.Logger = logger // the client warns when it leaves a hung member
	c, ctx, end, err := f.Flags.Open(cmd, true)
	if err != nil {
		return err
	}
	defer end()
	cfg.Source = c
	return backup.New(cfg).Run(ctx)
}
