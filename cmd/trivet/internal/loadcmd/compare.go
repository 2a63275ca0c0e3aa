package loadcmd

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
	"time"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/jsonobj"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/cmd/trivet/internal/loadcmd/duplicates"
)

// A comparison validates its input like a load, and keeps the pairs in a spool. The check for duplicates has then
// sorted their keys, which are merged with a stream of the prefix at one revision.

// differenceKind says how a key in the cluster differs from the input.
type differenceKind string

const (
	keyMissing differenceKind = "missing"
	keyChanged differenceKind = "changed"
	keyExtra   differenceKind = "extra"
)

// change locates a difference.
type change struct {
	// offset is that of the pair in the spool. The comparison does not set it for an extra key.
	offset int64
	// revision is the key's mod revision in the cluster, or 0 if it is absent.
	revision uint64
}

// comparison counts the keys under a prefix.
type comparison struct {
	prefix    string
	revision  uint64 // at which the cluster's keys were read
	equal     int64
	different map[differenceKind]int64
	// count has the counts of the input, and of the rows that have expired since.
	count readCounts
}

func (c comparison) String() string {
	return fmt.Sprintf("prefix %q: %d equal, %d missing, %d changed, %d extra", c.prefix, c.equal, c.different[keyMissing], c.different[keyChanged], c.different[keyExtra])
}

// statedPrefix returns the longer of --prefix and the prefix of the template.
func (l *fileLoad) statedPrefix() (string, error) {
	switch {
	case !l.isTable(), strings.HasPrefix(l.prefix, l.format.Key.Prefix()):
		return l.prefix, nil
	case strings.HasPrefix(l.format.Key.Prefix(), l.prefix):
		return l.format.Key.Prefix(), nil
	}
	return "", cli.Failf(cli.ExitUsage, "--key builds no key that begins with --prefix %q", l.prefix)
}

// inferPrefix cuts the text with which all keys begin after its last slash or, if it has none, its last colon.
func inferPrefix(common []byte) string {
	return string(common[:cmp.Or(bytes.LastIndexByte(common, '/')+1, bytes.LastIndexByte(common, ':')+1)])
}

// compare runs load --compare.
func (l *fileLoad) compare(ctx context.Context, in io.Reader, stdout io.Writer) error {
	prefix, err := l.statedPrefix()
	if err != nil {
		return err
	}
	input, err := l.checkForComparison(ctx, in, prefix)
	if err != nil {
		return err
	}
	defer input.close()
	out, scrolls := bufio.NewWriter(stdout), cli.TerminalOf(stdout) != nil
	defer out.Flush()
	differs := false
	c := comparer{fileLoad: l, input: input}
	result, err := c.findDifferences(ctx, cmp.Or(prefix, inferPrefix(input.commonPrefix)), func(kind differenceKind, key []byte, _ change) error {
		if l.ifAbsent && kind != keyMissing {
			return nil
		}
		differs = true
		if _, err := fmt.Fprintf(out, "%s\t%s\n", kind, connect.Printable(key)); err != nil || !scrolls {
			return err
		}
		l.log.progress.End()
		return out.Flush()
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "%v\n%s", result, remarks(result.count, &writeCounts{})) // Flush returns the error
	if err := out.Flush(); err != nil || !differs {
		return err
	}
	return &cli.ExitError{Status: cli.ExitNo}
}

// checkForComparison makes the first pass. It reports a missing permission for the prefix before it reads the input.
func (l *fileLoad) checkForComparison(ctx context.Context, in io.Reader, prefix string) (*checkedInput, error) {
	if prefix != "" {
		if _, err := l.c.Count(ctx, client.Prefix(prefix)); err != nil {
			return nil, err
		}
	}
	input, err := l.check(ctx, in, forComparing)
	if l.reportDialect(input); err != nil {
		input.close()
		return nil, err
	}
	return input, nil
}

// A comparer finds the differences between an input and the cluster.
type comparer struct {
	*fileLoad
	input *checkedInput
	// renewsTTLs counts a key as changed if its TTL has run down.
	renewsTTLs bool
}

// findDifferences calls found for each difference under a prefix, in key order.
func (c *comparer) findDifferences(ctx context.Context, prefix string, found func(differenceKind, []byte, change) error) (comparison, error) {
	defer c.log.progress.End()
	result, err := c.merge(ctx, prefix, found)
	if err != nil {
		return result, cli.PartlyDone{Err: orInterrupted(ctx, err), Done: "the comparison is incomplete, and nothing was written"}
	}
	return result, nil
}

// orInterrupted returns err, unless ctx was canceled.
func orInterrupted(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	return err
}

// merge walks through the sorted keys of the input and of the cluster.
func (c *comparer) merge(ctx context.Context, prefix string, found func(differenceKind, []byte, change) error) (comparison, error) {
	result := comparison{prefix: prefix, different: map[differenceKind]int64{}, count: c.input.count}
	report := func(kind differenceKind, key []byte, at change) error {
		result.different[kind]++
		return found(kind, key, at)
	}
	// judge compares a row with its item, which is nil if the cluster lacks the key.
	judge := func(row duplicates.Entry, it *connect.StreamedItem) error {
		p, err := c.input.pairAt(row.Row)
		expired := p.HasExpired()
		switch {
		case err != nil, c.leavesOutLeased(p):
			return err
		case it != nil && p.Evictable == it.Evictable && jsonobj.Equal(p.Value, bytesOf(it.Value, it.Value64)) && sameExpiry(p, it) &&
			!c.lacksPause(p, it.Deadline) && !(c.renewsTTLs && hasRunDown(p, it)):
			result.equal++
		case it != nil && expired:
			return report(keyExtra, p.Key, change{revision: it.ModRevision})
		case it != nil:
			return report(keyChanged, p.Key, change{row.Row, it.ModRevision})
		case expired:
			result.count.expired.add(p.Line)
		default:
			return report(keyMissing, p.Key, change{offset: row.Row})
		}
		return nil
	}
	next, stop := iter.Pull2(c.input.keys.Distinct(!c.isTable() && c.overwrite))
	defer stop()
	row, rowErr, more := next()
	// skipTo handles the rows before a key, or all remaining rows if key is nil.
	skipTo := func(key []byte) error {
		for ; more && rowErr == nil && (key == nil || bytes.Compare(row.Key, key) < 0); row, rowErr, more = next() {
			if err := cmp.Or(ctx.Err(), judge(row, nil)); err != nil {
				return err
			}
		}
		return rowErr
	}
	stream := c.source
	stream.Prefix = prefix
	err := stream.Each(ctx, func(it connect.StreamedItem) error {
		c.log.progress.Show("compared %d of %d keys", stream.Done, stream.Total)
		key := bytesOf(it.Key, it.Key64)
		if err := skipTo(key); err != nil {
			return err
		}
		if !more || !bytes.Equal(row.Key, key) {
			return report(keyExtra, key, change{revision: it.ModRevision})
		}
		err := judge(row, &it)
		row, rowErr, more = next()
		return err
	})
	if err == nil {
		err = skipTo(nil)
	}
	result.revision = stream.Revision
	return result, err
}

// bytesOf returns the key or value of a streamed item.
func bytesOf(text *string, binary []byte) []byte {
	if text != nil {
		return []byte(*text)
	}
	return binary
}

// expirySlack is the tolerance for times that were derived from a running TTL.
const expirySlack = 2 * time.Second

// loadDelay is the time by which a key may outlive its row, because its TTL started at the load, not at the export.
const loadDelay = time.Minute

// sameTTL reports whether the TTL of a row fits its key. It may be the time that the key had left, so it may be
// anything between the key's remaining time and its full TTL.
func sameTTL(row, full, remaining time.Duration) bool {
	return row <= full+expirySlack && row+loadDelay >= min(full, remaining)
}

// sameRunningTTL reports whether a row with a running TTL fits a key's full TTL and its deadline in real time. It
// ignores when the key expires, which a touch changes. A load shortens a TTL that pauses to the time left.
func sameRunningTTL(p kvfile.Pair, ttl time.Duration, deadline time.Time) bool {
	if p.RealTime {
		return ttl == p.TTL && !deadline.IsZero()
	}
	return deadline.IsZero() && ttl > 0 && ttl <= p.TTL && ttl+expirySlack >= p.TimeLeft()
}

// sameExpiry reports whether a key expires as its row says.
func sameExpiry(p kvfile.Pair, it *connect.StreamedItem) bool {
	if permanent := isPermanent(p); permanent || it.Lease == 0 {
		return permanent && it.Lease == 0
	}
	switch ttl, _ := time.ParseDuration(it.TTL); {
	case it.ExpiresAt.IsZero(): // the stream has resumed from the history, which lacks the expiry
		return true
	case p.HasRunningTTL():
		return sameRunningTTL(p, ttl, it.Deadline)
	case p.TTL > 0:
		return ttl > 0 && sameTTL(p.TTL, ttl, time.Until(it.ExpiresAt))
	case ttl > 0:
		return it.ExpiresAt.Sub(p.ExpiresAt).Abs() <= expirySlack
	}
	return it.ExpiresAt.Sub(p.ExpiresAt).Abs() < time.Millisecond
}

// hasRunDown reports whether a key has clearly less time left than a load of its row would give it. The tolerance
// lets a sync that is repeated at once skip the keys that it has just written.
func hasRunDown(p kvfile.Pair, it *connect.StreamedItem) bool {
	tolerance := min(max(p.TTL/10, expirySlack), loadDelay)
	return p.TTL > 0 && !it.ExpiresAt.IsZero() && p.TimeLeft() > time.Until(it.ExpiresAt)+tolerance
}
