package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"

	"trivet/internal/logstream"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// replayer applies log entries to a state, exactly as a member does.
type replayer struct {
	state   *store.Store
	load    store.LoadOptions
	decoder trivetpb.Decoder
}

// load reads a snapshot into a new state.
func (a *Archive) load(ctx context.Context, f Full) (*replayer, error) {
	p := newReplayer(a.loadOptions())
	return p, a.readSnapshot(ctx, f, func(r io.Reader) error {
		err := p.state.Restore(r)
		if err == nil && p.state.Index() != f.Index {
			return fmt.Errorf("it ends at log entry %d, which does not match its name", p.state.Index())
		}
		return err
	})
}

// apply applies an entry and takes ownership of its data.
func (p *replayer) apply(e logstream.Entry) error {
	if e.Kind != logstream.Command {
		p.state.Advance(e.Index)
		return nil
	}
	entry, err := p.decoder.Entry(e.Data)
	if err == nil {
		_, err = p.state.Apply(e.Index, entry)
	}
	p.decoder.Reset()
	if err != nil {
		return applyError(e, err)
	}
	p.state.Reuse()
	return nil
}

func applyError(e logstream.Entry, err error) error {
	if isNewerFormat(err) {
		return fmt.Errorf("log entry %d: %w: use the same version of trivet as the cluster", e.Index, err)
	}
	return fmt.Errorf("log entry %d: %w", e.Index, err)
}

// logReader reads a range of the archived log. It replaces an unreadable segment with any other copy of its entries, and
// stops early if there is none.
type logReader struct {
	archive *Archive
	logs    []Log // ordered by Last
	// through is the last entry read so far, and upTo the last one wanted.
	through, upTo uint64
	// skipped has an error for each segment that was unreadable or disagreed with another segment.
	skipped []error
}

// readLog returns a reader for the entries in (after, upTo].
func (a *Archive) readLog(ctx context.Context, after, upTo uint64) (*logReader, error) {
	logs, err := a.Logs(ctx, after)
	return &logReader{archive: a, logs: logs, through: after, upTo: upTo}, err
}

// each calls read with successive segments, until read returns false, no segment continues the range, or ctx is
// canceled. If read fails, each tries other segments with the same entries.
func (r *logReader) each(ctx context.Context, read func(Log) (more bool, err error)) {
	plan, _ := cover(r.logs, r.through+1, r.upTo)
	for len(plan) > 0 && ctx.Err() == nil {
		l := plan[0]
		switch more, err := read(l); {
		case err != nil:
			r.skipped = append(r.skipped, err)
			r.logs = slices.DeleteFunc(r.logs, func(o Log) bool { return o == l })
			plan, _ = cover(r.logs, r.through+1, r.upTo)
		case more:
			r.through, plan = min(l.Last, r.upTo), plan[1:]
		default:
			return
		}
	}
}

// all yields the entries in order. The caller owns their data, and must check ctx afterwards.
func (r *logReader) all(ctx context.Context) iter.Seq[logstream.Entry] {
	return func(yield func(logstream.Entry) bool) {
		var previous mark
		r.each(ctx, func(l Log) (bool, error) {
			entries, err := r.archive.entries(ctx, l)
			if err != nil {
				return false, err
			}
			if previous.index >= l.First && previous.compare(entries[previous.index-l.First]) != nil {
				return false, r.disagreement(l, previous.index)
			}
			previous = markOf(last(entries))
			if err := r.compareRivals(ctx, l, previous); err != nil {
				return false, err
			}
			for _, e := range entries[r.through+1-l.First : min(l.Last, r.upTo)+1-l.First] {
				if !yield(e) {
					return false, nil
				}
			}
			return true, nil
		})
	}
}

// compareRivals checks that the segments ending at the same index as l agree on that entry, since the next segment may
// continue any of them. Only those with a different time in their name need to be read.
func (r *logReader) compareRivals(ctx context.Context, l Log, end mark) error {
	i, _ := slices.BinarySearchFunc(r.logs, l.Last, func(o Log, index uint64) int { return cmp.Compare(o.Last, index) })
	for ; i < len(r.logs) && r.logs[i].Last == l.Last; i++ {
		rival := r.logs[i]
		if rival.At.Equal(l.At) {
			continue
		}
		if entries, err := r.archive.entries(ctx, rival); err == nil && end.compare(last(entries)) != nil {
			return r.disagreement(l, l.Last)
		}
	}
	return nil
}

// disagreement reports that two segments belong to different histories. It ends the read, because there is no telling
// which one is right.
func (r *logReader) disagreement(l Log, index uint64) error {
	r.logs = nil
	return fmt.Errorf("%w: %s disagrees with another segment about entry %d", ErrDiffers, r.archive.where(l.name()), index)
}

// checkSums reads the range without decoding it, which needs no key.
func (r *logReader) checkSums(ctx context.Context) {
	r.each(ctx, func(l Log) (bool, error) {
		_, err := r.archive.readSegment(ctx, l)
		return true, err
	})
}

// errMissingEntry means that no object contains a log entry that is needed.
var errMissingEntry = errors.New("missing log entry")

// stopReason explains why the reader stopped early.
func (r *logReader) stopReason() error {
	if len(r.skipped) > 0 {
		return errors.Join(r.skipped...)
	}
	return fmt.Errorf("%s: %w %d", r.archive.where(logDir), errMissingEntry, r.through+1)
}
