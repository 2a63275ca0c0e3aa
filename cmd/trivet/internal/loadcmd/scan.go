package loadcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/cmd/trivet/internal/loadcmd/rowfile"
	"trivet/internal/queuekey"
	"trivet/store"
)

var (
	errUnknownLease = errors.New("the key had a lease, but the file has no expiry time: use --leased to load such keys as permanent ones or with --ttl, or --skip-bad-rows to leave them out")
	errZeroTTL      = errors.New("the ttl is 0, which Redis reports for a key that is about to expire: use --ttl to give such keys a TTL, --leased to make them permanent, or --skip-bad-rows to leave them out")
	errEndlessTimer = errors.New("the key has no expiry, so its job would stay delayed, in flight or dead forever: give the row one, or copy the queue with trivet restore --prefix")
)

// scanResult describes an input, apart from the rows that are to be loaded.
type scanResult struct {
	// dialect describes the format of a table.
	dialect   string
	totalRows int64
	count     readCounts
	// unterminated is set if the input is a table whose last row has no line ending, and may be truncated.
	unterminated bool
	// hasJobs is set if a key under --prefix belongs to a job and is not its payload, even if it is left out.
	hasJobs bool
	// omittedReceipts lists the keys taken/ID that are left out.
	omittedReceipts []string
}

// A rowVisitor receives the rows of a scan. A position counts all rows, from 0.
type rowVisitor struct {
	// load receives the valid rows that are to be loaded.
	load func(position int64, p kvfile.Pair) error
	// leased, if set, receives the rows that are left out because of their lease.
	leased func(position int64, p kvfile.Pair) error
	bad    func(line int, err error) error
	warn   kvfile.WarnFunc
}

// scan parses the input, and applies the options to its rows. It fails if there are not as many rows as expected.
func (o *loadOptions) scan(ctx context.Context, in io.Reader, v rowVisitor) (s scanResult, err error) {
	format := o.format
	format.Recognized = func(description string) { s.dialect = description }
	err = rowfile.Read(untilDone(ctx, in), format, func(r rowfile.Row) error {
		position := s.totalRows
		s.totalRows, s.unterminated = position+1, r.Unterminated
		_, part, _, ofJob := parseJobKey(r.Key)
		selected := strings.HasPrefix(string(r.Key), o.prefix)
		s.hasJobs = s.hasJobs || selected && ofJob && part != queuekey.Data
		switch {
		case r.Err != nil:
			return v.bad(r.Line, r.Err)
		case !selected:
			s.count.outside++
			return nil
		case o.leavesOutLeased(r.Pair) && !o.skipLeased:
			return v.bad(r.Line, errUnknownLease)
		case r.ZeroTTL && !o.leased && o.ttl == 0:
			return v.bad(r.Line, errZeroTTL)
		case o.leavesOutLeased(r.Pair):
			s.count.withLease++
			if ofJob && (part == queuekey.Delayed || part == queuekey.Dead) {
				v.warn(r.Line, "a delayed or dead job loses its state, because the file has no expiry times: copy queues with trivet restore --prefix")
			}
			if v.leased != nil {
				if err := v.leased(position, r.Pair); err != nil {
					return err
				}
			}
		case r.Expired && (r.ExpiresAt.IsZero() || !isTimer(r.Key)):
			s.count.expired.add(r.Line)
		default:
			p, err := o.complete(r.Pair)
			if err != nil {
				return v.bad(r.Line, err)
			}
			if r.Padded {
				s.count.padded.add(r.Line)
			}
			return v.load(position, p)
		}
		if ofJob && part == queuekey.Taken {
			s.omittedReceipts = append(s.omittedReceipts, string(r.Key))
		}
		return nil
	}, v.warn)
	if errors.Is(err, rowfile.ErrEmpty) {
		v.warn(1, "the input is empty: check the command that wrote it")
		err = nil
	}
	if err == nil && o.expectedRows != nil && uint64(s.totalRows) != *o.expectedRows {
		err = fmt.Errorf("found %s, but --expect-rows is %d: check that the export succeeded", cli.Plural(s.totalRows, "row"), *o.expectedRows)
	}
	return s, err
}

// complete applies --ttl and --ttl-pauses to a pair, and fails if no cluster could store the result.
func (o *loadOptions) complete(p kvfile.Pair) (kvfile.Pair, error) {
	if err := checkSize(p); err != nil || !p.ExpiresAt.IsZero() {
		return p, err
	}
	if p.TTL == 0 {
		p.TTL, p.RealTime = o.ttl, o.ttl > 0
	}
	if p.TTL == 0 && needsExpiry(p) {
		return p, errEndlessTimer
	}
	p.RealTime = p.RealTime && !o.ttlPauses
	return p, nil
}

// leavesOutLeased reports whether a pair is not loaded because its key had a lease of unknown duration.
func (o *loadOptions) leavesOutLeased(p kvfile.Pair) bool {
	return p.Lease != 0 && isPermanent(p) && !o.leased
}

// checkSize checks the limits that no member's settings can raise.
func checkSize(p kvfile.Pair) error {
	switch {
	case len(p.Key) > store.MaxKeyBytes:
		return fmt.Errorf("the key is %d bytes long, but the limit is %d", len(p.Key), store.MaxKeyBytes)
	case len(p.Value) > store.HardMaxValueBytes:
		return fmt.Errorf("the value has %d bytes, but no cluster accepts more than %d", len(p.Value), store.HardMaxValueBytes)
	}
	return nil
}

// untilDone returns a reader that fails once ctx is canceled, even if a read from in is blocked. The goroutine
// with the blocked read may last until the process exits.
func untilDone(ctx context.Context, in io.Reader) io.Reader {
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { r.Close() })
	go func() {
		_, err := io.Copy(w, in)
		w.CloseWithError(err)
	}()
	return r
}
