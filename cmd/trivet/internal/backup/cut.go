package backup

import (
	"cmp"
	"context"
	"io"
	"runtime"
	"slices"

	"trivet/internal/logstream"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// cutter applies entries up to a restore point, which may fall inside an entry.
type cutter struct {
	*replayer
	to     Moment
	result Restored
	// view, stats, heapBytes and ancestor describe the state saved by keep. That is the state at the restore
	// point if the last applied entry went past that point.
	view      *store.View
	stats     store.Stats
	heapBytes uint64
	ancestor  string
	// passed is set if an entry went past the restore point, and either memory does not allow a second copy of
	// the state or the entry committed a restore, before which no view is saved. rewind then rebuilds the state
	// by replaying the log again.
	passed *cutPoint
}

// cutPoint is a position inside a log entry, after the given number of its commands.
type cutPoint struct {
	entry    logstream.Entry
	commands int
}

func (c *cutter) close() {
	if c.view != nil {
		c.view.Close()
		c.view = nil
	}
}

// keep saves a view of the current state as the result of the restore.
func (c *cutter) keep() (err error) {
	c.stats, c.heapBytes, c.ancestor = c.state.Stats(), c.state.HeapBytes(), last(c.state.Lineage().Ancestors)
	c.view, err = c.state.View(0)
	return err
}

// apply applies as much of an entry as precedes the restore point, and reports whether that point was reached.
func (c *cutter) apply(e logstream.Entry) (done bool, err error) {
	switch {
	case !c.to.Time.IsZero() && e.At.After(c.to.Time):
		return true, nil
	case c.to.Revision == 0 || e.Kind != logstream.Command:
		return false, c.replayer.apply(e)
	}
	entry, err := c.decoder.Entry(e.Data)
	defer c.decoder.Reset()
	if err != nil {
		return false, applyError(e, err)
	}
	date, _ := c.state.NextDate() // also covers API tokens, whose end deletes the entries of pool followers
	if entry.UnixMs < date && !c.state.MayBeOverdue(store.WallTime{MajorityMS: entry.UnixMs}) && c.state.Revision()+store.MaxRevisions(entry) <= c.to.Revision {
		_, err := c.state.Apply(e.Index, entry)
		return false, err
	}
	// The entry may go past the requested revision, so save the state before it. Skip that if the entry commits
	// a restore, which replaces the whole state.
	if !slices.ContainsFunc(entry.Commands, func(c *trivetpb.Command) bool { return c.GetRestoreCommit() != nil }) {
		if err := c.keep(); err != nil {
			return false, err
		}
	}
	results, err := c.state.Apply(e.Index, entry)
	if err != nil {
		return false, applyError(e, err)
	}
	switch within := c.included(e.Index, entry, results); {
	case within == len(results) && c.state.Revision() <= c.to.Revision:
		c.close()
		return false, nil
	case c.view == nil, within > 0 && !c.fitsTwice():
		c.close()
		c.passed = &cutPoint{e, within}
	case within > 0:
		return true, c.cutCopy(cutPoint{e, within})
	}
	return true, nil
}

// included returns how many commands of an applied entry precede the restore point.
func (c *cutter) included(index uint64, entry *trivetpb.Entry, results []*trivetpb.Result) int {
	for i, r := range results {
		switch command := entry.Commands[i]; {
		case r.Revision > c.to.Revision:
			return i
		case r.Revision < c.to.Revision || !r.GetIndex().GetChanged():
		case command.GetIndexDrop() != nil:
			c.result.DroppedAt = index
			return i
		case command.GetIndexCreate() != nil:
			c.result.CreatedAt = cmp.Or(c.result.CreatedAt, index)
		}
	}
	return len(results)
}

// cutCopy builds the state at a point inside an entry, from a copy of the state that was saved before that
// entry.
func (c *cutter) cutCopy(at cutPoint) error {
	before, again := c.view, newReplayer(c.load)
	r, w := io.Pipe()
	go func() { w.CloseWithError(before.WriteSnapshot(w)) }()
	err := again.state.Restore(r)
	r.CloseWithError(err)
	if err != nil {
		return err
	}
	reached, err := c.cut(again, at)
	if reached {
		c.close()
		c.replayer = again
	}
	return err
}

// cut applies to p the commands that precede a point inside an entry. It reports false if that takes p past the
// restore point, which then lies before the entry. This happens if the commands were retries: their cached
// results have old revisions, which hide that keys expired at the start of the entry.
func (c *cutter) cut(p *replayer, at cutPoint) (reached bool, err error) {
	entry, err := p.decoder.Entry(at.entry.Data)
	if err == nil {
		err = p.state.ApplyFirst(at.entry.Index, entry, at.commands)
	}
	if err != nil || p.state.Revision() > c.to.Revision {
		return false, err
	}
	c.result.At = cmp.Or(at.entry.At, c.result.At)
	return true, nil
}

// rewind discards c's state, and replays the log once more, up to a point.
func (a *Archive) rewind(ctx context.Context, c *cutter, at cutPoint) (err error) {
	c.replayer = nil
	runtime.GC()
	if c.replayer, err = a.load(ctx, c.result.Base); err != nil {
		return err
	}
	r, err := a.readLog(ctx, c.result.Base.Index, at.entry.Index-1)
	if err != nil {
		return err
	}
	for e := range r.all(ctx) {
		if err := c.replayer.apply(e); err != nil {
			return err
		}
	}
	if r.through < r.upTo {
		return cmp.Or(ctx.Err(), r.stopReason())
	}
	if at.commands == 0 {
		return nil
	}
	if reached, err := c.cut(c.replayer, at); reached || err != nil {
		return err
	}
	return a.rewind(ctx, c, cutPoint{entry: at.entry})
}

// finish passes the state at c's restore point to use, and closes c.
func (a *Archive) finish(ctx context.Context, c *cutter, use func(*store.View) error) (Restored, error) {
	if c.passed != nil {
		if err := a.rewind(ctx, c, *c.passed); err != nil {
			return c.result, err
		}
	}
	return c.visit(use)
}

// visit passes the state at the restore point to use, and closes c.
func (c *cutter) visit(use func(*store.View) error) (Restored, error) {
	defer c.close()
	r := c.result
	if c.view == nil {
		if err := c.keep(); err != nil {
			return r, err
		}
	}
	err := use(c.view)
	r.Index, r.Revision, r.Keys, r.Ancestor = c.stats.Index, c.stats.Revision, c.stats.Keys, c.ancestor
	r.DataBytes, r.ReservedBytes, r.HeapBytes = c.stats.Bytes, c.stats.Reserve(), c.heapBytes
	return r, err
}

type byteCounter uint64

func (n *byteCounter) Write(p []byte) (int, error) {
	*n += byteCounter(len(p))
	return len(p), nil
}
