package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"trivet/internal/backup"
	"trivet/internal/backup/target"
)

// targetFlags say where backups are and how to read or write them.
type targetFlags struct {
	s3      target.Options
	cluster string
	// recipients encrypt, identity decrypts.
	recipients []string
	identity   string
}

func (f *targetFlags) addS3(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.s3.Endpoint, "s3-endpoint", "", "URL of the S3 service, if it is not AWS; AWS_ENDPOINT_URL does the same")
	flags.StringVar(&f.s3.Region, "s3-region", "", "region of the bucket; AWS_REGION does the same")
	flags.BoolVar(&f.s3.PathStyle, "s3-path-style", false, "name the bucket in the path of URLs, and never in the host")
	needValues(cmd, "s3-endpoint")
}

// addWriting adds the flags of commands that write backups.
func (f *targetFlags) addWriting(cmd *cobra.Command) {
	f.addS3(cmd)
	cmd.Flags().StringSliceVar(&f.recipients, "age-recipient", nil, "encrypt for this public key, as age-keygen prints it (age1…)")
	needValues(cmd, "age-recipient")
}

// addReading adds the flags of commands that read them.
func (f *targetFlags) addReading(cmd *cobra.Command) {
	f.addS3(cmd)
	f.addIdentity(cmd)
	cmd.Flags().StringVar(&f.cluster, "cluster", "", "name of the cluster's folder, if there are several")
}

func (f *targetFlags) addIdentity(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.identity, "age-identity", "", "file with the secret key of an encrypted backup, as age-keygen makes one")
	_ = cmd.MarkFlagFilename("age-identity")
	needValues(cmd, "age-identity")
}

func (f *targetFlags) keys() (keys backup.Keys, err error) {
	if keys.Recipients, err = backup.ParseRecipients(f.recipients); err != nil {
		return keys, failf(exitUsage, "--age-recipient: %w", err)
	}
	if f.identity != "" {
		if keys.Identities, err = backup.ReadIdentities(f.identity); err != nil {
			return keys, failf(exitUsage, "--age-identity: %w", err)
		}
	}
	return keys, nil
}

// open returns the target that a flag names.
func (f *targetFlags) open(flag, name string) (target.Target, backup.Keys, error) {
	keys, err := f.keys()
	if err != nil {
		return nil, keys, err
	}
	t, err := target.Open(name, f.s3)
	if err != nil {
		return nil, keys, failf(exitUsage, "--%s: %w", flag, err)
	}
	return t, keys, nil
}

// archive returns the one archive in a target, or the one that --cluster names.
func (f *targetFlags) archive(ctx context.Context, from string) (*backup.Archive, error) {
	t, keys, err := f.open("from", from)
	if err != nil {
		return nil, err
	}
	all, err := backup.Archives(ctx, t, keys)
	if err != nil {
		return nil, failf(exitNo, "%w", err)
	}
	var names []string
	for _, a := range all {
		if names = append(names, a.Folder); a.Folder == strings.TrimSuffix(f.cluster, "/") {
			return a, nil
		}
	}
	if f.cluster != "" {
		return nil, failf(exitNo, "%s has no backup of %s, but of %q", t, f.cluster, names)
	}
	if len(all) > 1 {
		return nil, failf(exitUsage, "%s has backups of several clusters, which trivet backup list shows: say --cluster with one of %q", t, names)
	}
	return all[0], nil
}

func newBackup() *cobra.Command {
	var f targetFlags
	var to, spool string
	cmd := &cobra.Command{
		Use:   "backup --to TARGET",
		Short: "Back up the cluster: once, or all the time",
		Long: `Take one snapshot of the whole state and put it into TARGET, a folder or a bucket
(s3://BUCKET/PREFIX). It is read back and compared.

trivet backup run does this all the time, and keeps what was written in between,
so that any moment can be restored.`,
		Example: `  trivet backup --to /mnt/backups
  trivet backup run --to s3://backups/trivet
  trivet backup list --from s3://backups/trivet
  trivet restore --from s3://backups/trivet --to 48211 -o state.snapshot`,
		Args: takes(0, 0),
	}
	cluster := addClusterFlags(cmd)
	cmd.Flags().StringVar(&to, "to", "", "folder or bucket for the backup")
	addSpool(cmd, &spool)
	f.addWriting(cmd)
	cmd.RunE = action(exitUnserved, func(cmd *cobra.Command, _ []string) error {
		if to == "" {
			return failf(exitUsage, "--to is missing, a folder or a bucket for the backup; or a command: %s run, list or verify", cmd.CommandPath())
		}
		t, keys, err := f.open("to", to)
		if err != nil {
			return err
		}
		c, ctx, end, err := cluster.open(cmd, true)
		if err != nil {
			return err
		}
		defer end()
		about, err := c.Cluster(ctx)
		if err != nil {
			return err
		}
		p := newProgress(cmd.ErrOrStderr(), "saved")
		archive, full, err := backup.New(backup.Config{Source: c, Target: t, Keys: keys, Spool: spool}).Once(ctx, about.ID, p.update)
		p.end()
		if err != nil {
			return withStatus(exitNo, err)
		}
		if cluster.json {
			return newJSON(cmd.OutOrStdout()).Encode(fullJSONOf(archive.Folder, full, "read"))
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
	cmd.Flags().StringVar(spool, "spool", "", "folder for a snapshot on its way; it needs as much space as one (default: that of the system, TMPDIR)")
	_ = cmd.MarkFlagDirname("spool")
}

// backupRunFlags holds the flags of backup run.
type backupRunFlags struct {
	*clusterFlags
	targetFlags
	to, spool, metricsFile string
	every, fullEvery, keep time.Duration
	verify, level, format  *choice
}

func newBackupRun() *cobra.Command {
	f := &backupRunFlags{}
	cmd := &cobra.Command{
		Use:   "run --to TARGET",
		Short: "Keep everything that the cluster writes, until Ctrl-C",
		Long: `Copy the cluster's log into TARGET, a folder or a bucket (s3://BUCKET/PREFIX), and
a snapshot now and then. Any moment in between can be restored.

Each snapshot is verified: the log since the one before it is replayed, and must
lead to the same state. That takes as much memory as a member of the cluster has;
--verify read does without.

Run it on any machine that reaches the cluster, with an admin's token. Once it has
started, it goes on whatever the cluster and the target do. It continues an
earlier backup, and several at a time do no harm.`,
		Example: `  trivet backup run --to /mnt/backups
  trivet backup run --to s3://backups/trivet --keep 90d
  trivet backup run --to s3://backups --s3-endpoint https://s3.example.com`,
		Args: takes(0, 0),
	}
	f.clusterFlags = addConnectionFlags(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.to, "to", "", "folder or bucket for the backup")
	flags.DurationVar(&f.every, "every", 10*time.Second, "how often to write what is new, from 1s to 1m")
	flags.DurationVar(&f.fullEvery, "full-every", 6*time.Hour, "how often to take a snapshot, from 1m on")
	flags.DurationVar(&f.keep, "keep", 30*24*time.Hour, "for how long any moment can be restored, from 1d on; 0 for ever")
	f.verify = choiceFlag(cmd, "verify", "how to verify snapshots", "replay", "read")
	flags.StringVar(&f.metricsFile, "metrics-file", "", "file to write figures to, for the textfile collector of node_exporter (….prom)")
	addSpool(cmd, &f.spool)
	f.addWriting(cmd)
	f.addIdentity(cmd)
	f.level = choiceFlag(cmd, "log-level", "what to log", "info", "debug", "warn", "error")
	f.format = choiceFlag(cmd, "log-format", "format of the log", "text", "json")
	cmd.RunE = action(exitNo, func(cmd *cobra.Command, _ []string) error { return f.run(cmd) })
	return cmd
}

func (f *backupRunFlags) run(cmd *cobra.Command) error {
	switch {
	case f.to == "":
		return failf(exitUsage, "--to is missing: a folder or a bucket for the backup")
	case f.every < time.Second || f.every > time.Minute:
		return failf(exitUsage, "--every is %v, and may be from 1s to 1m", f.every)
	case f.fullEvery < time.Minute:
		return failf(exitUsage, "--full-every is %v, and may be from 1m on", f.fullEvery)
	case f.keep != 0 && f.keep < 24*time.Hour:
		return failf(exitUsage, "--keep is %v, and may be from 1d on, or 0 for ever", f.keep)
	}
	t, keys, err := f.targetFlags.open("to", f.to)
	if err != nil {
		return err
	}
	if err := keys.CheckPair(); err != nil {
		return withStatus(exitUsage, err)
	}
	logger := newLogger(cmd.ErrOrStderr(), f.level.value, f.format.value)
	cfg := backup.Config{
		Target: t, Keys: keys, Every: f.every, FullEvery: f.fullEvery, Keep: f.keep,
		Replay: f.verify.value == "replay", Spool: f.spool, Logger: logger,
	}
	if f.metricsFile != "" {
		if err := backup.WriteMetrics(f.metricsFile, backup.Report{}); err != nil {
			return failf(exitUsage, "--metrics-file: %w", err)
		}
		cfg.Report = func(r backup.Report) {
			if err := backup.WriteMetrics(f.metricsFile, r); err != nil {
				logger.Error("the figures cannot be written", "error", err)
			}
		}
	}
	c, ctx, end, err := f.clusterFlags.open(cmd, true)
	if err != nil {
		return err
	}
	defer end()
	cfg.Source = c
	return backup.New(cfg).Run(ctx)
}

func newBackupVerify() *cobra.Command {
	var f targetFlags
	var from string
	var all bool
	cmd := &cobra.Command{
		Use:   "verify --from TARGET",
		Short: "Verify snapshots of a backup by replaying the log between them",
		Long: `Read the newest snapshot of a backup, and replay the log from the one before it:
both must lead to the same state. trivet backup run does this with each snapshot,
unless the backup is encrypted and it has no key, or with --verify read.

Then replay the log after the newest snapshot, as a restore would.

It exits with status 1 if the backup is not good.`,
		Example: `  trivet backup verify --from s3://backups/trivet --age-identity key.txt`,
		Args:    takes(0, 0),
	}
	cmd.Flags().StringVar(&from, "from", "", "folder or bucket with the backup")
	cmd.Flags().BoolVar(&all, "all", false, "verify all snapshots, and not only the newest")
	f.addReading(cmd)
	cmd.RunE = action(exitNo, func(cmd *cobra.Command, _ []string) error {
		ctx, stop := interruptible(cmd.Context())
		defer stop()
		archive, err := f.archive(ctx, from)
		if err != nil {
			return err
		}
		return verifyArchive(ctx, cmd.OutOrStdout(), archive, all)
	})
	return cmd
}

// verifyArchive verifies the newest snapshot or all, and the log after the newest. It prints what is good.
func verifyArchive(ctx context.Context, out io.Writer, archive *backup.Archive, all bool) (failed error) {
	fulls, err := archive.Fulls(ctx)
	if err != nil {
		return err
	}
	for i, full := range fulls {
		if !all && i < len(fulls)-1 {
			continue
		}
		check, err := archive.Verify(ctx, full, fulls)
		failed = errors.Join(failed, err)
		if err == nil {
			how := fmt.Sprintf("%d log entries replayed", full.Index-check.Base)
			if i > 0 && check.Base != fulls[i-1].Index {
				how = "and has a gap before it"
			}
			_, err = fmt.Fprintf(out, "revision %d of %s is good, %s\n", full.Revision, full.At.Format(time.RFC3339), how)
		}
		if err != nil && !check.Failed {
			return err
		}
	}
	last, err := archive.VerifyEnd(ctx)
	if err == nil {
		_, err = fmt.Fprintf(out, "the last state, revision %d of %s, can be restored\n", last.Revision, last.At.Format(time.RFC3339))
	} else if failed != nil && errors.Is(err, backup.ErrDamaged) && len(last.Skipped) > 0 {
		return failed // which names that snapshot already
	}
	return errors.Join(failed, err)
}
