package loadcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"strings"
	"time"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/cmd/trivet/internal/loadcmd/duplicates"
)

// maxBadRowsShown limits the errors printed for a file that is refused.
const maxBadRowsShown = 20

// purpose says which pass follows the check.
type purpose int

const (
	forPreview purpose = iota
	forWriting
	forComparing
)

// A checker makes the first pass.
type checker struct {
	*fileLoad
	purpose purpose
	input   *checkedInput
	// canRescan is set if the spool may fail, because the input can be read again.
	canRescan bool
	badRows   int64
	// unwritable is the reason why the first key cannot be written, and keysErr why the search for duplicates was abandoned.
	unwritable, keysErr error
	record              []byte // a buffer that is reused for each pair
}

// check validates the input and reports its problems. With --key it continues after an invalid row; without
// --key the first one ends the check. Before a plain load, it stops at once if the token lacks permission to
// write the first key. The caller must close the result, even after an error.
func (l *fileLoad) check(ctx context.Context, in io.Reader, p purpose) (_ *checkedInput, err error) {
	input, rescan := &checkedInput{}, l.rescanner(in)
	c := &checker{fileLoad: l, purpose: p, input: input, canRescan: p == forWriting && rescan != nil}
	if c.canRescan {
		input.spool = newOptionalSpool(maxOptionalBytes)
	} else if p != forPreview {
		input.spool = newSpool()
	}
	v := rowVisitor{bad: c.badRow, warn: l.log.warn, load: func(position int64, p kvfile.Pair) error { return c.accept(ctx, position, p) }}
	if p == forComparing {
		v.leased = c.remember // the input has the key, so it is not extra
	}
	if input.scanResult, err = l.scan(ctx, in, v); err == nil && input.spool != nil {
		if err = input.spool.flush(); err != nil && c.canRescan {
			input.rescan, err = rescan, nil
		}
	}
	if err == nil {
		err = c.reportDuplicates()
	}
	input.count.bad = c.badRows
	l.log.flushWarnings()
	return input, c.verdict(ctx, err)
}

// verdict returns the reason why the load must not continue, or nil. err is the error that has ended the check.
func (c *checker) verdict(ctx context.Context, err error) error {
	switch name, bad, outside := c.log.name, c.badRows, c.input.count.outside; {
	case ctx.Err() != nil:
		return errors.New("interrupted; nothing was loaded")
	case c.unwritable != nil:
		return c.unwritable
	case err != nil:
		return cli.Failf(cli.ExitUsage, "%s: %w; nothing was loaded", name, err)
	case bad > 0 && c.purpose == forComparing && !c.skipBadRows:
		return cli.Failf(cli.ExitUsage, "%s has %s: correct the file; nothing was compared or written", name, cli.Plural(bad, "bad row"))
	case bad > maxBadRowsShown && !c.skipBadRows:
		return cli.Failf(cli.ExitUsage, "%s has %d bad rows: correct them, or list all with --dry-run --skip-bad-rows; nothing was loaded", name, bad)
	case bad > 0 && !c.skipBadRows:
		return cli.Failf(cli.ExitUsage, "%s has %s: correct the file, or use --skip-bad-rows; nothing was loaded", name, cli.Plural(bad, "bad row"))
	// A plain load of nothing loses nothing, but a comparison would vouch for keys that it has not seen.
	case outside > 0 && outside+bad == c.input.totalRows && (c.purpose == forComparing || strings.Contains(c.prefix, "*")):
		return cli.Failf(cli.ExitUsage, "%s has no row to load under %q: check --prefix, which takes no wildcards; nothing was compared or written", name, c.prefix)
	}
	return nil
}

func (l *fileLoad) reportDialect(input *checkedInput) {
	if input.dialect != "" {
		l.log.printf("%s: read as %s", l.log.name, input.dialect)
	}
}

// accept adds a pair to those that are to be loaded.
func (c *checker) accept(ctx context.Context, position int64, p kvfile.Pair) error {
	c.log.progress.Show("checked %d rows", position)
	in := c.input
	if in.pairs == 0 {
		if in.commonPrefix = p.Key; c.purpose == forWriting {
			if c.unwritable = c.checkWritable(ctx, p.Key); c.unwritable != nil {
				return c.unwritable
			}
		}
	}
	for !bytes.HasPrefix(p.Key, in.commonPrefix) {
		in.commonPrefix = in.commonPrefix[:len(in.commonPrefix)-1]
	}
	if in.pairs++; len(p.Value) >= len(in.longest.Value) {
		in.longest = p
	}
	if len(in.preview) < previewRows {
		in.preview = append(in.preview, p)
	}
	return c.remember(position, p)
}

// badRow reports an invalid row. Without --key and --skip-bad-rows, the first one ends the load.
func (c *checker) badRow(line int, err error) error {
	if !c.isTable() && !c.skipBadRows {
		return fmt.Errorf("line %d: %w", line, err)
	}
	if c.badRows++; c.skipBadRows || c.badRows <= maxBadRowsShown {
		c.log.error(line, err)
	}
	return nil
}

// remember spools a pair, and records its key for reportDuplicates.
func (c *checker) remember(position int64, p kvfile.Pair) error {
	in, row := c.input, position
	if in.spool != nil {
		c.record = appendPair(c.record[:0], position, p)
		offset, err := in.spool.add(c.record)
		if err != nil && !c.canRescan {
			return err
		}
		if c.purpose == forComparing {
			row = offset
		}
	}
	if c.purpose == forComparing && c.isTable() {
		in.keyDepth = in.keyDepth.Max(c.format.Key.Depth(p.Key))
	}
	if c.keysErr == nil {
		c.keysErr = in.keys.Add(duplicates.Entry{Key: p.Key, Row: row, Line: int64(p.Line), Sum: sumOf(p)})
	}
	if c.keysErr != nil && c.needsKeys() {
		return duplicatesError(c.keysErr)
	}
	return nil
}

// needsKeys reports whether a failure to sort the keys, such as a lack of temporary space, is more than a warning.
func (c *checker) needsKeys() bool { return !c.allowsDuplicates() || c.purpose == forComparing }

// allowsDuplicates reports whether a flag says which of the lines with the same key wins.
func (c *checker) allowsDuplicates() bool { return !c.isTable() && (c.overwrite || c.ifAbsent) }

var sumSeed = maphash.MakeSeed()

// sumOf returns a hash of a pair's value, mark and expiry.
func sumOf(p kvfile.Pair) int64 {
	type attributes struct {
		ttl                 time.Duration
		expiresMS           int64
		realTime, evictable bool
	}
	return int64(maphash.Bytes(sumSeed, p.Value) ^ maphash.Comparable(sumSeed, attributes{p.TTL, p.ExpiresAt.UnixMilli(), p.RealTime, p.Evictable}))
}

func duplicatesError(err error) error {
	return fmt.Errorf("cannot check for duplicate keys: %w: set TMPDIR to a writable directory with free space", err)
}

// reportDuplicates reports repeated keys. A row that repeats a key is a bad row: it is marked so that the second pass
// skips it. Without --key, it causes only a warning if it changes nothing, or if a flag
// allows it.
func (c *checker) reportDuplicates() (err error) {
	var refusal error
	c.log.progress.Show("checking for duplicate keys")
	if err = c.keysErr; err == nil {
		c.input.distinct = true
		err = c.input.keys.Each(func(first, repeat duplicates.Entry) error {
			c.input.distinct = false
			duplicate := fmt.Errorf("duplicate key %.200q, first on line %d", repeat.Key, first.Line)
			switch {
			case c.allowsDuplicates(), !c.isTable() && first.Sum == repeat.Sum:
				c.log.warn(int(repeat.Line), duplicate.Error())
				return nil
			case !c.isTable() && !c.skipBadRows:
				refusal = fmt.Errorf("line %d: %w with another value or expiry: use --merge to load the last line, or --skip-bad-rows to load the first", repeat.Line, duplicate)
				return refusal
			}
			c.input.pairs--
			return errors.Join(c.badRow(int(repeat.Line), duplicate), c.input.keys.Mark(repeat.Row))
		})
	}
	switch {
	case err == nil:
	case refusal != nil:
		return refusal
	case c.needsKeys():
		return duplicatesError(err)
	default:
		c.input.distinct = false
		c.log.printf("warning: %s: %v", c.log.name, duplicatesError(err))
	}
	return nil
}
