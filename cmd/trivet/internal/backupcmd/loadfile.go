package backupcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/semaphore"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/duplicates"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/cmd/trivet/internal/rowfile"
)

// fileLoad is one run of load FILE. Except in a dry run, it reads the input twice: loadcheck.go validates it,
// and loadwrite.go writes it. Without --key, input from a pipe is read only once, and is validated while it is
// written.
type fileLoad struct {
	c *client.Client
	// source has the settings for streaming a prefix from the same cluster.
	source connect.Stream
	// rows says how table rows become documents. It is nil without --key.
	rows        *rowfile.Options
	prefix      string
	ttl         time.Duration
	ifAbsent    bool
	leased      bool
	skipBadRows bool

	// dialect describes the format of the rows, once it is known.
	dialect string

	log  loadLog
	keys duplicates.Finder
	// keysErr is the reason why duplicate detection was abandoned.
	keysErr error
	// checked is set once the first pass has validated the input.
	checked bool
	// held limits the size of the values waiting to be written.
	held  *semaphore.Weighted
	count loadCounts
}

// loadFile runs trivet load FILE.
func (f *loadFlags) loadFile(cmd *cobra.Command, path string) error {
	l, err := f.newFileLoad(cmd, path)
	if err != nil {
		return &cli.ExitError{Status: cli.ExitUsage, Err: err}
	}
	defer l.keys.Close()
	defer l.log.progress.End()
	in := cmd.InOrStdin()
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return &cli.ExitError{Status: cli.ExitUsage, Err: err}
		}
		defer file.Close()
		in = file
	}
	if f.dryRun {
		return l.dryRun(cmd.Context(), in, cmd.OutOrStdout())
	}
	c, ctx, end, err := f.Open(cmd, true)
	if err != nil {
		return err
	}
	defer end()
	l.c, l.source = c, connect.Stream{Credentials: f.Credentials, Endpoints: f.Endpoints, Timeout: f.Timeout}
	if err := l.checkConnection(ctx); err != nil {
		return err
	}
	file := regularFile(in)
	if file == nil && l.rows != nil {
		if file, err = l.spool(untilDone(ctx, in)); err != nil {
			return cli.Failf(cli.ExitUsage, "cannot copy %s to a temporary file: %w; nothing was loaded", l.log.name, cmp.Or(context.Cause(ctx), err))
		}
		defer file.Close()
		in = file
	}
	var checked checkedFile
	if file != nil {
		if checked, err = l.checkAndRewind(ctx, file); err != nil {
			return err
		}
	}
	if checked.keys > 0 && !l.skipBadRows {
		if err := l.checkLength(ctx, checked.longest); err != nil {
			return err
		}
	}
	indexes := l.readyIndexes(ctx)
	if err := l.run(ctx, in, checked.keys); err != nil {
		return err
	}
	l.log.progress.End()
	l.warnOfOmissions(ctx, indexes)
	if err := l.count.write(cmd.OutOrStdout(), "loaded"); err != nil {
		return cli.AfterWrite(err)
	}
	if rejected := l.count.rejected.Load(); rejected > 0 && !l.skipBadRows {
		return cli.Failf(cli.ExitNo, "%s: the cluster rejected %s; the others were loaded", l.log.name, plural(rejected, "row"))
	}
	return nil
}

func (f *loadFlags) newFileLoad(cmd *cobra.Command, path string) (l *fileLoad, err error) {
	l = &fileLoad{
		prefix: f.prefix, ifAbsent: f.ifAbsent, leased: f.leased, skipBadRows: f.rows.skipBadRows,
		held: semaphore.NewWeighted(maxWaitingBytes),
		log:  loadLog{name: path, out: cmd.ErrOrStderr(), progress: cli.NewProgress(cmd.ErrOrStderr(), "")},
	}
	if path == "-" {
		l.log.name = "standard input"
	}
	if cli.OnCommandLine(cmd, "ttl") {
		if l.ttl, err = kvfile.RoundTTL(f.ttl); err != nil {
			return nil, fmt.Errorf("--ttl: %w", err)
		}
	}
	l.rows, err = f.rows.options(cmd)
	return l, err
}

// regularFile returns in as a file if it is a regular file, which can be read twice. Otherwise it returns nil.
func regularFile(in io.Reader) *os.File {
	if file, ok := in.(*os.File); ok {
		if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
			return file
		}
	}
	return nil
}

// spool copies a pipe to a temporary file.
func (l *fileLoad) spool(in io.Reader) (*os.File, error) {
	file, err := duplicates.TempFile()
	if err != nil {
		return nil, err
	}
	for total := int64(0); err == nil; total++ {
		l.log.progress.Show("read %d MiB", total)
		_, err = io.CopyN(file, in, 1<<20)
	}
	if err == io.EOF {
		_, err = file.Seek(0, io.SeekStart)
	}
	if err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}

// read calls visit for each valid row that is to be loaded, with its position among all rows, and bad for each
// invalid row. It counts the rows that it leaves out in l.count.
func (l *fileLoad) read(in io.Reader, warn kvfile.WarnFunc, visit func(int64, kvfile.Pair) error, bad func(line int, err error) error) error {
	position := int64(-1)
	filter := func(r rowfile.Row) error {
		switch position++; {
		case r.Err != nil:
			return bad(r.Line, r.Err)
		case !strings.HasPrefix(string(r.Key), l.prefix):
			l.count.outside++
		case r.Lease != 0 && r.TTL == 0 && !l.leased:
			l.count.withLease++
			if _, _, part := parseJobKey(string(r.Key)); part == partDelayed || part == partDead {
				warn(r.Line, "a delayed or dead job loses its state, because the file has no expiry times: copy queues with trivet restore --prefix")
			}
		case r.Expired && (r.ExpiresAt.IsZero() || !isTimer(r.Key)):
			l.count.expired.add(r.Line)
		default:
			if err := l.checkSize(r.Pair); err != nil {
				return bad(r.Line, err)
			}
			if r.Padded {
				l.count.padded.add(r.Line)
			}
			if r.ExpiresAt.IsZero() {
				if r.TTL = cmp.Or(r.TTL, l.ttl); r.TTL == 0 && r.Lease != 0 && isTimer(r.Key) {
					warn(r.Line, "a job stays delayed, in flight or dead indefinitely, because the file has no expiry times: copy queues with trivet restore --prefix")
				}
			}
			return visit(position, r.Pair)
		}
		return nil
	}
	if l.rows != nil {
		o := *l.rows
		o.Recognized = func(description string) { l.dialect = description }
		return rowfile.Read(in, o, filter, warn)
	}
	return kvfile.Read(in, func(p kvfile.Pair) error { return filter(rowfile.Row{Pair: p}) }, warn)
}
