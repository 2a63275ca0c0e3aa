package loadcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/cmd/trivet/internal/loadcmd/duplicates"
	"trivet/store"
)

// checkedFile is the result of validating a file.
type checkedFile struct {
	keys    int64       // number of keys to load
	longest kvfile.Pair // the pair with the longest value
	// commonPrefix is the text with which all keys begin.
	commonPrefix []byte
	// preview holds the first pairs, for --dry-run.
	preview []kvfile.Pair
}

const (
	// previewRows is the number of rows that --dry-run prints.
	previewRows = 10
	// maxBadRowsShown limits the errors printed for a file that is refused.
	maxBadRowsShown = 20
)

// checkConnection fails unless the cluster is available and accepts the credentials. A denied permission is not
// a failure, because the keys to load are not known yet.
func (l *fileLoad) checkConnection(ctx context.Context) error {
	prefix := l.prefix
	if l.rows != nil {
		prefix = cmp.Or(prefix, l.rows.Key.Prefix())
	}
	_, err := l.c.Get(ctx, cmp.Or(prefix, "/"))
	if err == nil || errors.Is(err, client.ErrNotFound) || errors.Is(err, client.ErrPermissionDenied) {
		return nil
	}
	return cli.PartlyDone{Err: err, Done: "nothing was loaded"}
}

// checkLevel fails if the input has keys that the cluster refuses until its upgrade is complete. Members do not report
// the level, so it sends such a key in a transaction whose condition is never true. Other errors are left to the load.
func (l *fileLoad) checkLevel(ctx context.Context) error {
	if l.runningTTLKey == "" {
		return nil
	}
	probe := func(expiry client.OpPutOption) error {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		key := l.runningTTLKey
		_, err := l.c.Txn().If(client.Absent(key), client.Exists(key)).Then(client.OpPut(key, nil, expiry)).Commit(ctx)
		return err
	}
	err := probe(client.WithTTLUntil(time.Hour, time.Now().Add(time.Hour)))
	// To a member of 0.10, two deadlines are a bad request.
	if needsUpgrade(err) || errors.Is(err, client.ErrBadRequest) && probe(client.WithTTL(time.Hour)) == nil {
		return cli.Failf(cli.ExitUnserved, "%s has real-time TTLs, which need feature level %d: upgrade all members, and run trivet cluster finalize if the level is held; nothing was written", l.log.name, store.LevelRealTime)
	}
	return nil
}

// checkAndRewind validates a file and prepares it for the second pass.
func (l *fileLoad) checkAndRewind(ctx context.Context, file *os.File) (checkedFile, error) {
	begin, err := file.Seek(0, io.SeekCurrent)
	if err != nil {
		return checkedFile{}, err
	}
	checked, err := l.check(ctx, untilDone(ctx, file))
	if l.reportDialect(); err != nil {
		return checked, err
	}
	if l.replays = l.converted.rewind(); !l.replays {
		l.count = loadCounts{bad: l.count.bad} // the second pass counts the rest again
	}
	l.editsPayloads = !l.hasJobs
	_, err = file.Seek(begin, io.SeekStart)
	return checked, err
}

// check validates the input and reports its problems. With --key it continues after an invalid row; without
// --key the first one ends the check. Before a plain load, it stops at once if the token lacks permission to
// write the first key.
func (l *fileLoad) check(ctx context.Context, in io.Reader) (checked checkedFile, err error) {
	var unwritable error
	var record []byte
	err = l.read(in, l.log.warn, func(position int64, p kvfile.Pair) error {
		l.log.progress.Show("checked %d rows", position)
		if checked.keys == 0 && l.c != nil && l.pairs == nil {
			if unwritable = l.checkWritable(ctx, p.Key); unwritable != nil {
				return unwritable
			}
		}
		if checked.keys == 0 {
			checked.commonPrefix = p.Key
		}
		for !bytes.HasPrefix(p.Key, checked.commonPrefix) {
			checked.commonPrefix = checked.commonPrefix[:len(checked.commonPrefix)-1]
		}
		if checked.keys++; len(p.Value) >= len(checked.longest.Value) {
			checked.longest = p
		}
		if len(checked.preview) < previewRows {
			checked.preview = append(checked.preview, p)
		}
		isManaged := func(prefix string) bool { return bytes.HasPrefix(p.Key, []byte(prefix)) }
		if l.runningTTLKey == "" && p.HasRunningTTL() && !slices.ContainsFunc(managedPrefixes, isManaged) {
			l.runningTTLKey = string(p.Key)
		}
		record = appendPair(record[:0], p)
		l.converted.add(record)
		return l.rememberKey(position, p)
	}, l.badRow)
	if err == nil {
		var dropped int64
		dropped, err = l.reportDuplicates()
		checked.keys -= dropped
	}
	l.log.flushWarnings()
	switch {
	case ctx.Err() != nil:
		return checked, errors.New("interrupted; nothing was loaded")
	case unwritable != nil:
		return checked, unwritable
	case err != nil:
		return checked, cli.Failf(cli.ExitUsage, "%s: %w; nothing was loaded", l.log.name, err)
	case l.count.bad > 0 && l.pairs != nil && !l.skipBadRows:
		return checked, cli.Failf(cli.ExitUsage, "%s has %s: correct the file; nothing was compared or written", l.log.name, cli.Plural(l.count.bad, "bad row"))
	case l.count.bad > maxBadRowsShown && !l.skipBadRows:
		return checked, cli.Failf(cli.ExitUsage, "%s has %d bad rows: correct them, or list all with --dry-run --skip-bad-rows; nothing was loaded", l.log.name, l.count.bad)
	case l.count.bad > 0 && !l.skipBadRows:
		return checked, cli.Failf(cli.ExitUsage, "%s has %s: correct the file, or use --skip-bad-rows; nothing was loaded", l.log.name, cli.Plural(l.count.bad, "bad row"))
	case l.count.outside > 0 && l.count.outside+l.count.bad == l.totalRows:
		return checked, cli.Failf(cli.ExitUsage, "%s has no row to load under %q: check --prefix, which takes no wildcards; nothing was compared or written", l.log.name, l.prefix)
	}
	return checked, nil
}

func (l *fileLoad) reportDialect() {
	if l.dialect != "" {
		l.log.printf("%s: read as %s", l.log.name, l.dialect)
	}
}

// checkSize checks the limits that no member's settings can raise.
func (l *fileLoad) checkSize(p kvfile.Pair) error {
	switch {
	case len(p.Key) > store.MaxKeyBytes:
		return fmt.Errorf("the key is %d bytes long, but the limit is %d", len(p.Key), store.MaxKeyBytes)
	case len(p.Value) > store.HardMaxValueBytes:
		return fmt.Errorf("the value has %d bytes, but no cluster accepts more than %d", len(p.Value), store.HardMaxValueBytes)
	}
	return nil
}

// badRow reports an invalid row. Without --key and --skip-bad-rows, the first one ends the load.
func (l *fileLoad) badRow(line int, err error) error {
	if l.rows == nil && !l.skipBadRows {
		return fmt.Errorf("line %d: %w", line, err)
	}
	if l.count.bad++; l.skipBadRows || l.count.bad <= maxBadRowsShown {
		l.log.error(line, err)
	}
	return nil
}

// rememberKey records a key for reportDuplicates and, in a comparison, spools its pair. If a plain load allows
// duplicates, a failure to record the key, such as a lack of temporary space, causes only a warning.
func (l *fileLoad) rememberKey(position int64, p kvfile.Pair) (err error) {
	if l.pairs != nil {
		if l.rows != nil {
			l.keyDepth, l.hasRows = l.keyDepth.Max(l.rows.Key.Depth(p.Key)), true
		}
		if position, err = l.pairs.add(p); err != nil {
			return err
		}
	}
	if l.keysErr == nil {
		l.keysErr = l.keys.Add(duplicates.Entry{Key: p.Key, Row: position, Line: int64(p.Line), Sum: sumOf(p)})
	}
	if l.keysErr != nil && (!l.allowsDuplicates() || l.pairs != nil) {
		return duplicatesError(l.keysErr)
	}
	return nil
}

// allowsDuplicates reports whether a flag says which of the lines with the same key wins.
func (l *fileLoad) allowsDuplicates() bool { return l.rows == nil && (l.overwrite || l.ifAbsent) }

var sumSeed = maphash.MakeSeed()

// sumOf returns a hash of a pair's value and expiry.
func sumOf(p kvfile.Pair) int64 {
	return int64(maphash.Bytes(sumSeed, p.Value) ^ maphash.Comparable(sumSeed, [2]int64{int64(p.TTL), p.ExpiresAt.UnixMilli()}))
}

func duplicatesError(err error) error {
	return fmt.Errorf("cannot check for duplicate keys: %w: set TMPDIR to a writable directory with free space", err)
}

// reportDuplicates reports repeated keys. A row that repeats a key is a bad row: it is marked so that the second pass
// skips it, and is counted in dropped. Without --key, it causes only a warning if it changes nothing, or if a flag
// allows it.
func (l *fileLoad) reportDuplicates() (dropped int64, err error) {
	var refusal error
	l.log.progress.Show("checking for duplicate keys")
	if err = l.keysErr; err == nil {
		l.distinct = true
		err = l.keys.Each(func(first, repeat duplicates.Entry) error {
			l.distinct = false
			duplicate := fmt.Errorf("duplicate key %.200q, first on line %d", repeat.Key, first.Line)
			switch {
			case l.allowsDuplicates(), l.rows == nil && first.Sum == repeat.Sum:
				l.log.warn(int(repeat.Line), duplicate.Error())
				return nil
			case l.rows == nil && !l.skipBadRows:
				refusal = fmt.Errorf("line %d: %w with another value or expiry: use --merge to load the last line, or --skip-bad-rows to load the first", repeat.Line, duplicate)
				return refusal
			}
			dropped++
			l.converted.discard()
			return errors.Join(l.badRow(int(repeat.Line), duplicate), l.keys.Mark(repeat.Row))
		})
	}
	switch {
	case err == nil:
	case refusal != nil:
		return dropped, refusal
	case !l.allowsDuplicates(), l.pairs != nil:
		return dropped, duplicatesError(err)
	default:
		l.distinct = false
		l.log.printf("warning: %s: %v", l.log.name, duplicatesError(err))
	}
	return dropped, nil
}

// neverRevision is the highest revision that the API accepts. No key has it, so a precondition on it always
// fails.
const neverRevision = 1<<53 - 1

// checkWritable checks that the cluster accepts writes to a key, with a precondition that no key meets.
func (l *fileLoad) checkWritable(ctx context.Context, key []byte) error {
	_, err := l.c.Put(ctx, string(key), nil, client.IfRevision(neverRevision))
	switch {
	case err == nil, errors.Is(err, client.ErrConflict), rejectsRow(err):
		return nil
	case errors.Is(err, client.ErrUnknown): // the precondition always fails, so nothing was written even if the outcome is unknown
		err = &cli.ExitError{Status: cli.ExitUnserved, Err: err}
	}
	return cli.PartlyDone{Err: err, Done: "nothing was loaded"}
}

// dryRun validates the input and prints its first rows as they would be stored.
func (l *fileLoad) dryRun(ctx context.Context, in io.Reader, out io.Writer) error {
	checked, err := l.check(ctx, in)
	defer l.reportDialect() // printed last, below the rows that it explains
	if err != nil {
		return err
	}
	if p := checked.longest; len(p.Value) > store.DefaultMaxValueBytes {
		l.log.printf("warning: %s: line %d: the value has %d bytes, which exceeds the default of trivet serve --max-value", l.log.name, p.Line, len(p.Value))
	}
	l.log.progress.End()
	seen := map[string]bool{}
	for _, p := range checked.preview {
		if l.rows != nil && seen[string(p.Key)] {
			continue
		}
		seen[string(p.Key)] = true
		ttl := ""
		if p.HasRunningTTL() {
			ttl = fmt.Sprintf("  (TTL %v, expires %s)", p.TTL, p.ExpiresAt.UTC().Format(time.RFC3339Nano))
		} else if p.TTL > 0 {
			ttl = fmt.Sprintf("  (TTL %v)", p.TTL)
		} else if !p.ExpiresAt.IsZero() {
			ttl = fmt.Sprintf("  (expires %s)", p.ExpiresAt.UTC().Format(time.RFC3339Nano))
		}
		value := string(p.Value)
		if l.rows == nil || strings.ContainsFunc(value, unicode.IsControl) { // JSON escapes only some control characters
			value = connect.Printable(value)
		}
		if _, err := fmt.Fprintf(out, "%s  %s%s\n", connect.Printable(p.Key), value, ttl); err != nil {
			return err
		}
	}
	l.count.loaded.Store(checked.keys)
	return l.count.write(out, "would load")
}
