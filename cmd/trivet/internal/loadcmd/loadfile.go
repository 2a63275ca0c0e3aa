package loadcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/semaphore"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/connect/etcdclient"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/cmd/trivet/internal/loadcmd/duplicates"
	"trivet/cmd/trivet/internal/loadcmd/rowfile"
	"trivet/internal/atomicfile"
	"trivet/internal/queuekey"
)

// fileLoad is one run of load FILE. A plain load has two passes: loadcheck.go validates the input, and loadwrite.go
// writes it. loadcompare.go and loadsync.go replace the second pass for --compare and --sync.
type fileLoad struct {
	c *client.Client
	// source has the settings for streaming a prefix from the same cluster.
	source connect.Stream
	// rows says how table rows become documents. It is nil without --key.
	rows *rowfile.Options
	// format says how to read the input. It equals *rows with --key.
	format rowfile.Options
	// overwrite is set by --merge.
	overwrite    bool
	prefix       string
	ttl          time.Duration
	ttlPauses    bool
	ifAbsent     bool
	leased       bool
	skipBadRows  bool
	keepRevision bool
	// skipLeased leaves out the keys that had a lease of unknown duration. That is all that --skip-bad-rows skips in a
	// sync, which would delete the key of any other skipped row.
	skipLeased bool
	// expectedRows is nil without --expect-rows.
	expectedRows *uint64
	// large is nil with --key, because a service could not update such a document through the HTTP API.
	large *largeValues
	// pairs has the input of a comparison, at the offsets that keys has as rows. It is nil in a plain load.
	pairs *pairSpool
	// converted has the pairs of a plain load's first pass. If replays is set, the second pass reads them instead of the input.
	converted replay
	replays   bool

	// dialect describes the format of the rows, once it is known.
	dialect string

	log  loadLog
	keys duplicates.Finder
	// distinct is set once the check has found that no key occurs twice.
	distinct bool
	// keysErr is the reason why duplicate detection was abandoned.
	keysErr error
	// keyDepth is the greatest depth of the keys in a comparison with --key, and hasRows is set if there are any.
	keyDepth rowfile.Depth
	hasRows  bool
	// totalRows counts the rows of the input, once it has been read.
	totalRows int64
	// renewsTTLs makes a comparison count a key as changed if its TTL has run down.
	renewsTTLs bool
	// unterminated is set if the input ends in an unquoted field, which may be truncated.
	unterminated bool
	// hasJobs is set once a key under --prefix belongs to a job and is not its payload, even if it is left out.
	hasJobs bool
	// omittedReceipts lists the keys taken/ID that are left out. A key may be listed once for each pass.
	omittedReceipts []string
	// runningTTLKey is the first key with both deadlines that the first pass has found, or empty. It is
	// under none of managedPrefixes, whose keys cannot have both at any level.
	runningTTLKey string
	// editsPayloads is set if the first pass has found no keys of jobs but payloads. Such input brings no jobs of its own.
	editsPayloads bool
	// streamFailed is set once a stream of TTLs has failed, so that later groups do not wait for one.
	streamFailed atomic.Bool
	// held limits the size of the values waiting to be written.
	held  *semaphore.Weighted
	count loadCounts
	// rejectedPayloads is the set of the keys of rejected payloads.
	rejectedPayloads sync.Map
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
	if l.rows == nil {
		l.large = &largeValues{timeout: f.Timeout, dial: func(ctx context.Context) (*clientv3.Client, error) { return etcdclient.Open(ctx, f.Flags, c) }}
		defer l.large.close()
	}
	if !f.compare && !f.sync {
		return l.load(ctx, in, cmd.OutOrStdout())
	}
	if l.pairs, err = newPairSpool(); err != nil {
		return &cli.ExitError{Status: cli.ExitUsage, Err: err}
	}
	defer l.pairs.close()
	if f.sync {
		return l.sync(ctx, cmd, in, f.yes)
	}
	return l.compare(ctx, in, cmd.OutOrStdout())
}

// load runs a plain load.
func (l *fileLoad) load(ctx context.Context, in io.Reader, out io.Writer) (err error) {
	file := regularFile(in)
	if file == nil {
		if file, err = l.spool(untilDone(ctx, in)); err != nil {
			return cli.Failf(cli.ExitUsage, "cannot copy %s to a temporary file: %w; nothing was loaded", l.log.name, cmp.Or(context.Cause(ctx), err))
		}
		defer file.Close()
	}
	l.converted = newReplay(maxReplayBytes)
	defer l.converted.discard()
	checked, err := l.checkAndRewind(ctx, file)
	if err != nil {
		return err
	}
	if err := l.checkLevel(ctx); err != nil {
		return err
	}
	indexes := l.readyIndexes(ctx)
	if err := l.run(ctx, file, checked.keys); err != nil {
		return err
	}
	l.log.progress.End()
	l.warnOfOmissions(ctx, indexes)
	if err := l.count.write(out, "loaded"); err != nil {
		return cli.AfterWrite(err)
	}
	if differing := l.count.differing.Load(); differing > 0 {
		return cli.Failf(cli.ExitNo, "%s: the cluster has another value or expiry for %s: use --merge to overwrite or --if-absent to skip such keys", l.log.name, cli.Plural(differing, "key"))
	}
	if rejected := l.count.rejected.Load(); rejected > 0 && !l.skipBadRows {
		return cli.Failf(cli.ExitNo, "%s: the cluster rejected %s; the others were loaded", l.log.name, cli.Plural(rejected, "row"))
	}
	return nil
}

func (f *loadFlags) newFileLoad(cmd *cobra.Command, path string) (l *fileLoad, err error) {
	l = &fileLoad{
		prefix: f.prefix, overwrite: f.merge, ifAbsent: f.ifAbsent, leased: f.leased, keepRevision: f.keepRevision,
		ttlPauses:   f.ttlPauses,
		skipBadRows: f.rows.skipBadRows && !f.sync, skipLeased: f.rows.skipBadRows,
		held: semaphore.NewWeighted(maxWaitingBytes),
		log:  loadLog{name: path, out: cmd.ErrOrStderr(), progress: cli.NewProgress(cmd.ErrOrStderr(), "")},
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
	if l.format = *o; o.Key != nil {
		l.rows = o
	}
	return l, nil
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
	file, err := atomicfile.CreateUnlinked("", "trivet-load-")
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

var (
	errUnknownLease = errors.New("the key had a lease, but the file has no expiry time: use --leased to load such keys as permanent ones or with --ttl, or --skip-bad-rows to leave them out")
	errZeroTTL      = errors.New("the ttl is 0, which Redis reports for a key that is about to expire: use --ttl to give such keys a TTL, --leased to make them permanent, or --skip-bad-rows to leave them out")
	errEndlessTimer = errors.New("the key has no expiry, so its job would stay delayed, in flight or dead forever: give the row one, or copy the queue with trivet restore --prefix")
)

// read calls visit for each valid row that is to be loaded, with its position among all rows, and bad for each
// invalid row. It counts the rows that it leaves out in l.count, and fails if there are not as many rows as
// expected.
func (l *fileLoad) read(in io.Reader, warn kvfile.WarnFunc, visit func(int64, kvfile.Pair) error, bad func(line int, err error) error) (err error) {
	position := int64(-1)
	filter := func(r rowfile.Row) error {
		if _, part, _, ok := parseJobKey(r.Key); ok && part != queuekey.Data && strings.HasPrefix(string(r.Key), l.prefix) {
			l.hasJobs = true
		}
		l.unterminated = r.Unterminated
		switch position++; {
		case r.Err != nil:
			return bad(r.Line, r.Err)
		case !strings.HasPrefix(string(r.Key), l.prefix):
			l.count.outside++
		case l.leavesOutLeased(r.Pair) && !l.skipLeased:
			return bad(r.Line, errUnknownLease)
		case r.ZeroTTL && !l.leased && l.ttl == 0:
			return bad(r.Line, errZeroTTL)
		case l.leavesOutLeased(r.Pair):
			l.count.withLease++
			l.noteOmitted(r.Key)
			if _, part, _, ok := parseJobKey(r.Key); ok && (part == queuekey.Delayed || part == queuekey.Dead) {
				warn(r.Line, "a delayed or dead job loses its state, because the file has no expiry times: copy queues with trivet restore --prefix")
			}
			if l.pairs != nil { // the input has the key, so it is not extra
				return l.rememberKey(position, r.Pair)
			}
		case r.Expired && (r.ExpiresAt.IsZero() || !isTimer(r.Key)):
			l.count.expired.add(r.Line)
			l.noteOmitted(r.Key)
		default:
			if err := l.checkSize(r.Pair); err != nil {
				return bad(r.Line, err)
			}
			if r.Padded {
				l.count.padded.add(r.Line)
			}
			if r.TTL != 0 || !r.ExpiresAt.IsZero() { // the time at which such a row is read can change its TTL, or leave it out
				l.converted.discard()
			}
			if r.ExpiresAt.IsZero() {
				if r.TTL == 0 {
					r.TTL, r.RealTime = l.ttl, l.ttl > 0
				}
				if r.TTL == 0 && needsExpiry(r.Pair) {
					return bad(r.Line, errEndlessTimer)
				}
				r.RealTime = r.RealTime && !l.ttlPauses
			}
			return visit(position, r.Pair)
		}
		return nil
	}
	o := l.format
	o.Recognized = func(description string) { l.dialect = description }
	err = rowfile.Read(in, o, filter, warn)
	l.totalRows = position + 1
	if errors.Is(err, rowfile.ErrEmpty) {
		if l.expectedRows == nil {
			return fmt.Errorf("%w: check the command that wrote it, or pass --expect-rows 0", err)
		}
		err = nil
	}
	if err == nil && l.expectedRows != nil && uint64(l.totalRows) != *l.expectedRows {
		return fmt.Errorf("found %s, but --expect-rows is %d: check that the export succeeded", cli.Plural(l.totalRows, "row"), *l.expectedRows)
	}
	return err
}

// leavesOutLeased reports whether a pair is not loaded because its key had a lease of unknown duration.
func (l *fileLoad) leavesOutLeased(p kvfile.Pair) bool {
	return p.Lease != 0 && p.TTL == 0 && !l.leased
}
