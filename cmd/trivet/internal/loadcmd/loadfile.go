package loadcmd

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/connect/etcdclient"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/cmd/trivet/internal/loadcmd/rowfile"
)

// loadOptions are the flags of a load, in the form that its passes use.
type loadOptions struct {
	// format says how to read the input. Its Key is nil for a list of keys and values.
	format rowfile.Options
	prefix string
	ttl    time.Duration
	// overwrite is set by --merge.
	overwrite, ifAbsent             bool
	ttlPauses, leased, keepRevision bool
	skipBadRows                     bool
	// skipLeased leaves out the keys that had a lease of unknown duration. That is all that --skip-bad-rows skips in a
	// sync, which would delete the key of any other skipped row.
	skipLeased bool
	// expectedRows is nil without --expect-rows.
	expectedRows *uint64
}

// isTable reports whether --key turns the rows into documents.
func (o *loadOptions) isTable() bool { return o.format.Key != nil }

// fileLoad has what all passes of a load need. They do not change it.
type fileLoad struct {
	loadOptions
	log *loadLog
	// c is nil in a dry run.
	c *client.Client
	// source has the settings for streaming a prefix from the same cluster.
	source connect.Stream
	// large is nil with --key, because a service could not update such a document through the HTTP API.
	large *largeValues
}

// loadFile runs trivet load FILE.
func (f *loadFlags) loadFile(cmd *cobra.Command, path string) error {
	l, err := f.newFileLoad(cmd, path)
	if err != nil {
		return &cli.ExitError{Status: cli.ExitUsage, Err: err}
	}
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
	l.c, l.source = c, connect.Stream{Client: c}
	if err := l.checkConnection(ctx); err != nil {
		return err
	}
	if !l.isTable() {
		l.large = &largeValues{timeout: f.Timeout, dial: func(ctx context.Context) (*clientv3.Client, error) { return etcdclient.Open(ctx, f.Flags, c) }}
		defer l.large.close()
	}
	switch {
	case f.sync:
		return l.sync(ctx, cmd, in, f.yes)
	case f.compare:
		return l.compare(ctx, in, cmd.OutOrStdout())
	}
	return l.load(ctx, in, cmd.OutOrStdout())
}

// load runs a plain load.
func (l *fileLoad) load(ctx context.Context, in io.Reader, out io.Writer) error {
	input, err := l.check(ctx, in, forWriting)
	defer input.close()
	if l.reportDialect(input); err != nil {
		return err
	}
	indexes := l.readyIndexes(ctx)
	w := l.newWriter(input)
	if err := w.run(ctx); err != nil {
		return err
	}
	l.log.progress.End()
	l.warnOfOmissions(ctx, indexes)
	if _, err := fmt.Fprintf(out, "loaded %d keys\n%s", w.count.loaded.Load(), remarks(input.count, &w.count)); err != nil {
		return cli.AfterWrite(err)
	}
	if differing := w.count.differing.Load(); differing > 0 {
		return cli.Failf(cli.ExitNo, "%s: the cluster has another value or expiry for %s: use --merge to overwrite or --if-absent to skip such keys", l.log.name, cli.Plural(differing, "key"))
	}
	if rejected := w.count.rejected.Load(); rejected > 0 && !l.skipBadRows {
		return cli.Failf(cli.ExitNo, "%s: the cluster rejected %s; the others were loaded", l.log.name, cli.Plural(rejected, "row"))
	}
	return nil
}

func (f *loadFlags) newFileLoad(cmd *cobra.Command, path string) (l *fileLoad, err error) {
	l = &fileLoad{
		loadOptions: loadOptions{
			prefix: f.prefix, overwrite: f.merge, ifAbsent: f.ifAbsent, leased: f.leased, keepRevision: f.keepRevision, ttlPauses: f.ttlPauses,
			skipBadRows: f.rows.skipBadRows && !f.sync, skipLeased: f.rows.skipBadRows,
		},
		log: &loadLog{name: path, out: cmd.ErrOrStderr(), progress: cli.NewProgress(cmd.ErrOrStderr(), "")},
	}
	if path == "-" {
		l.log.name = "standard input"
	}
	if cli.OnCommandLine(cmd, "expect-rows") {
		l.expectedRows = &f.expectRows
	}
	if cli.OnCommandLine(cmd, "ttl") {
		if l.ttl, err = kvfile.RoundTTL(f.ttl); err != nil {
			return nil, fmt.Errorf("--ttl: %w", err)
		}
	}
	o, err := f.rows.options(cmd)
	if err != nil {
		return nil, err
	}
	l.format = *o
	return l, nil
}
