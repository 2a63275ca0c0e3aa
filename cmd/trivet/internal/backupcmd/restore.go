package backupcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/backup"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/fsspace"
	"trivet/internal/units"
)

// restoreFlags holds the flags of restore.
type restoreFlags struct {
	replaceFlags
	targetFlags
	from, out, spool string
	to, at           string
	prefixes         []string
	revision, index  uint64
	force            bool
}

// NewRestore returns the restore command.
func NewRestore() *cobra.Command {
	f := &restoreFlags{}
	cmd := &cobra.Command{
		Use:   "restore --from TARGET --to TIME|REVISION",
		Short: "Restore a point in time from a backup",
		Long: `Rebuild the state at a point in time from a backup. With -o, write it to a
snapshot file and leave the cluster unchanged. Otherwise replace the cluster's
entire state, as trivet snapshot restore does.

--to takes a revision or a time, which is local unless it has a time zone. The
default is the latest state in the backup. If the backup ends too early or has a
gap there, the command fails and shows the last state that it can restore. If a
wrong clock makes the time ambiguous, it fails and lists the choices.

With --prefix and -o, write only the keys with that prefix, as JSON Lines for
trivet load. Repeat --prefix to read several prefixes at the same revision. The
keys keep their deadline, or the rest of a TTL that pauses. Keys of locks and
pools are left out. The exit status is 1 if there are no keys at all.

If the target has several histories, the command loads each to show its start,
end, size and ancestor, and exits with status 2. Choose one with --cluster.

After the loss of a secured cluster, --tokens lets services use their old API
tokens. It takes them from the latest state in the backup, whatever --to says,
so that those revoked in between stay revoked. It revokes the cluster's initial
admin token, unless the backup has it or this command uses it.`,
		Example: `  trivet restore --from /mnt/backups --to 2026-12-24T15:04:05Z -o state.snapshot
  trivet restore --from s3://backups --to "2026-12-24 16:04" -o state.snapshot
  trivet restore --from s3://backups/trivet --revision 48211
  trivet restore --from /mnt/backups --to 48211 --prefix carts/ -o keys.jsonl
  trivet restore --from s3://backups/trivet --tokens`,
		Args: cli.Takes(0, 0),
	}
	f.replaceFlags.add(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.from, "from", "", "directory or bucket that contains the backup")
	flags.StringVar(&f.to, "to", "", "time or revision to restore")
	flags.StringVar(&f.at, "at", "", "time to restore")
	flags.Uint64Var(&f.revision, "revision", 0, "last revision to include")
	flags.Uint64Var(&f.index, "index", 0, "last log entry to include")
	flags.StringVarP(&f.out, "output", "o", "", "write a file instead of changing the cluster; - for standard output")
	flags.StringArrayVar(&f.prefixes, "prefix", nil, "with -o: write only the keys with this prefix, as input for trivet load (repeatable)")
	cli.NotFromEnv(cmd, "prefix")
	cli.KeepWhitespace(cmd, "prefix")
	flags.BoolVar(&f.force, "force", false, "overwrite the output file even if it is of another kind")
	for _, flag := range []string{"to", "at", "revision", "index"} {
		cli.NotFromEnv(cmd, flag) // TRIVET_TO belongs to trivet backup run
	}
	_ = cmd.MarkFlagFilename("output")
	cli.NeedValues(cmd, "output", "prefix")
	addSpool(cmd, &f.spool)
	f.addReading(cmd)
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, _ []string) error { return f.run(cmd) })
	return cmd
}

// moment returns the restore point that the flags specify.
func (f *restoreFlags) moment(now time.Time) (m backup.Moment, err error) {
	given := 0
	for _, flag := range []string{"to", "at", "revision", "index"} {
		if one := f.Cmd.Flags().Lookup(flag); one.Changed {
			if text := strings.TrimSpace(one.Value.String()); strings.Trim(text, "0") == "" {
				return m, fmt.Errorf("--%s is %s: specify a restore point, or omit the flag for the latest state", flag, cmp.Or(text, "empty"))
			}
			given++
		}
	}
	if given > 1 {
		return m, errors.New("--to, --at, --revision and --index are mutually exclusive")
	}
	m.Revision, m.Index = f.revision, f.index
	text, flag := f.at, "at"
	if f.to != "" {
		if n, err := strconv.ParseUint(strings.TrimSpace(f.to), 10, 64); err == nil {
			m.Revision = n
			return m, nil
		}
		text, flag = f.to, "to"
	}
	if text == "" {
		return m, nil
	}
	if m.Time, err = parseMoment(text); err != nil {
		return m, fmt.Errorf("--%s: %w", flag, err)
	}
	if m.Time.After(now) {
		return m, fmt.Errorf("--%s: %s is in the future", flag, text)
	}
	return m, nil
}

// parseMoment parses a time, which is local unless it has a time zone.
func parseMoment(text string) (time.Time, error) {
	if t, _, err := units.ParseTime(text, units.TimeOptions{Zone: time.Local}); err == nil {
		return t, nil
	} else if !errors.Is(err, units.ErrNotATime) {
		return time.Time{}, fmt.Errorf("%q: %w", text, err)
	}
	return time.Time{}, fmt.Errorf("%q is neither a revision nor a time such as 2026-12-24T15:04:05Z or %q", text, "2026-12-24 16:04")
}

func (f *restoreFlags) run(cmd *cobra.Command) error {
	if f.from == "" {
		return cli.Failf(cli.ExitUsage, "--from is missing: specify the directory or bucket that contains the backup")
	}
	if len(f.prefixes) > 0 && f.out == "" {
		return cli.Failf(cli.ExitUsage, "--prefix requires -o FILE; trivet load FILE --if-absent then adds the keys to a cluster")
	}
	if f.tokens && f.out != "" {
		return cli.Failf(cli.ExitUsage, "--tokens applies to a cluster, not to -o: pass it to trivet snapshot restore")
	}
	m, err := f.moment(time.Now())
	if err != nil {
		return cli.WithStatus(cli.ExitUsage, err)
	}
	if f.out != "" && f.out != "-" && !f.force {
		if err := f.mayReplaceOutput(); err != nil {
			return err
		}
	}
	ctx, stop := connect.Interruptible(cmd.Context())
	defer stop()
	histories, all, err := f.histories(ctx, cmd.ErrOrStderr(), f.from)
	if err != nil {
		return err
	}
	for _, a := range all {
		a.Spool = f.spool
	}
	if len(histories) > 1 {
		return chooseHistory(ctx, cmd.ErrOrStderr(), f.from, "--cluster", histories)
	}
	series := histories[0]
	archive, err := series.For(ctx, m)
	if err != nil {
		return err
	}
	if f.yes && f.archive == "" { // with --yes, the user could not react to the warning about a newer history
		if rivals, err := series.Rivals(ctx, all, m); err != nil {
			return err
		} else if len(rivals) > 0 {
			choices := []backup.Series{{archive}}
			for _, a := range rivals {
				choices = append(choices, backup.Series{a})
			}
			return chooseHistory(ctx, cmd.ErrOrStderr(), f.from, "--archive", choices)
		}
	}
	if len(series) > 1 {
		fmt.Fprintf(cmd.ErrOrStderr(), "trivet: using archive %s\n", archive.Name)
	}
	if len(f.prefixes) > 0 {
		return f.exportPrefix(ctx, cmd, archive, m)
	}
	var r backup.Restored
	write := func(w io.Writer) error {
		p := cli.NewProgress(cmd.ErrOrStderr(), "")
		defer p.End()
		r, err = archive.Restore(ctx, m, w, func(entries uint64) { p.Show("applied %d log entries", entries) })
		if err == nil && r.Keys == 0 {
			p.End()
			warnEmpty(cmd.ErrOrStderr(), archive, m, len(all) > len(series))
		}
		return withRestoreStatus(err)
	}
	switch f.out {
	case "-":
		if err := write(cmd.OutOrStdout()); err != nil {
			return err
		}
		f.notice(cmd.ErrOrStderr(), m, r)
		return nil
	case "":
		return f.intoCluster(cmd, write, func() (savedTokens, error) {
			f.notice(cmd.ErrOrStderr(), m, r)
			if !f.tokens || m == (backup.Moment{}) {
				return savedTokens{at: r.At}, nil
			}
			p := cli.NewProgress(cmd.ErrOrStderr(), "")
			defer p.End()
			saved, err := latestTokens(ctx, series, func(entries uint64) { p.Show("applied %d log entries to find the latest tokens", entries) })
			if err != nil {
				return saved, fmt.Errorf("nothing was restored, because --tokens needs the latest state; to accept older tokens, restore with -o FILE and run trivet snapshot restore FILE --tokens: %w", err)
			}
			return saved, nil
		})
	}
	info, err := saveTo(f.out, write)
	if err != nil {
		return err
	}
	f.notice(cmd.ErrOrStderr(), m, r)
	if f.JSON {
		return printSnapshot(cmd.OutOrStdout(), true, f.out, info)
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s has revision %d, with %d keys, as of %s\n", f.out, r.Revision, r.Keys, moment(r.At))
	return err
}

// withRestoreStatus makes an ambiguous restore point a usage error.
func withRestoreStatus(err error) error {
	if _, ambiguous := errors.AsType[*backup.AmbiguousError](err); ambiguous {
		return cli.WithStatus(cli.ExitUsage, err)
	}
	return err
}

// warnSkipped reports the unreadable objects that a restore skipped.
func warnSkipped(w io.Writer, skipped []error) {
	for _, err := range skipped {
		fmt.Fprintf(w, "trivet: warning: skipped an unreadable object: %v\n", err)
	}
}

// notice prints any warnings about the restored state, and explains how it may differ from the requested one.
// It also prints the revision, unless the command's text summary will.
func (f *restoreFlags) notice(w io.Writer, m backup.Moment, r backup.Restored) {
	warnSkipped(w, r.Skipped)
	if len(f.prefixes) == 0 && (f.out == "" || f.out == "-" || f.JSON) { // otherwise, the command's summary gives the revision
		fmt.Fprintf(w, "trivet: the backup has revision %d, with %d keys, as of %s\n", r.Revision, r.Keys, moment(r.At))
	}
	if r.CreatedAt != 0 {
		fmt.Fprintf(w, "trivet: this includes an index that was created at revision %d; --index %d is the state before that\n", r.Revision, r.CreatedAt-1)
	}
	if r.DroppedAt != 0 {
		fmt.Fprintf(w, "trivet: this includes an index that was dropped at revision %d; --index %d is the state after that\n", r.Revision, r.DroppedAt)
	}
	if m.Revision > r.Revision {
		fmt.Fprintf(w, "trivet: the cluster passed revision %d within one atomic step; this is the state before that step, revision %d\n", m.Revision, r.Revision)
	}
}

// intoCluster replaces the cluster's state with the snapshot that write produces. check runs after write, and
// before the cluster is changed.
func (f *restoreFlags) intoCluster(cmd *cobra.Command, write func(io.Writer) error, check func() (savedTokens, error)) error {
	if !f.yes && !cli.CanAsk(cmd) { // fail before the restore, which may take minutes
		return cli.Failf(cli.ExitUsage, "%s, or -o FILE for a file", needsConfirmation)
	}
	file, err := os.CreateTemp(f.spool, "trivet-restore-*.part")
	if err != nil {
		return fmt.Errorf("cannot create a temporary file for the snapshot (see --spool): %w", err)
	}
	if os.Remove(file.Name()) != nil { // unlink now if possible, so that a crash leaves no decrypted copy
		defer os.Remove(file.Name())
	}
	defer file.Close()
	if err := write(file); fsspace.Exhausted(err) {
		return fmt.Errorf("%w: nothing was restored; choose a larger directory with --spool", err)
	} else if err != nil {
		return err
	}
	debug.FreeOSMemory() // release the rebuilt state, because check may rebuild another
	saved, err := check()
	if err != nil {
		return err
	}
	debug.FreeOSMemory() // a member on this machine is about to need as much memory as the rebuilt state took
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	return f.replaceState(cmd, file, "the backup", saved)
}
