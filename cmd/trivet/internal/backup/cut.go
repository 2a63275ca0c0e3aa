package backup

import (
	"cmp"
	"context"
	"io"
	"runtime"
	"slices"

	"trivet/internal/logstream"
	"trivet/internal/sizing"
	"trivet/store"
	"trivet/trivetpb"
)

// cutter applies entries up to a restore point, which may fall inside an entry.
type cutter struct {
	*replayer
	to     Moment
	result Restored
	// view and stats hold the state at the restore point if the last applied entry went past it.
	view      *store.View
	stats     store.Stats
	heapBytes uint64
	ancestor  string
	// passed is set instead if memory cannot hold that state too. rewind then rebuilds it.
	passed *cutPoint
}

// cutPoint is the place after the first commands of an entry.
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

// keep makes the current state the one to write.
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
	if !c.state.MayBeOverdue(entry.UnixMs) && c.state.Revision()+maxRevisions(entry) <= c.to.Revision {
		_, err := c.state.Apply(e.Index, entry)
		return false, err
	}
	// The entry may pass the revision, so keep the state before it, unless the entry replaces all of that.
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

// maxRevisions returns an upper bound on how far an entry advances the revision, if nothing is overdue before it.
func maxRevisions(entry *trivetpb.Entry) uint64 {
	for _, command := range entry.Commands {
		if level, _ := store.LevelOf(command); command.GetOp() == nil || level >= store.LevelDated {
			return 1 << 62 // lease expiry, a restore or a revision jump
		}
	}
	return uint64(len(entry.Commands)) + 1 // a last revision may delete the remaining keys of jobs
}

// cutCopy reaches a point from a copy of the state before its entry.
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

// cut applies the commands before a point to p. It reports false if p then is past the restore point, which is
// therefore before the entry: the commands were retries, whose results hid the expiries before them.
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
	r.DataBytes, r.ReservedBytes, r.HeapBytes = c.stats.Bytes, c.stats.ReservedBytes, c.heapBytes
	if c.stats.Settings.Level < store.LevelReserve {
		r.ReservedBytes = sizing.UnknownReserve
	}
	return r, err
}

type byteCounter uint64

func (n *byteCounter) Write(p []byte) (int, error) {
	*n += byteCounter(len(p))
	return len(p), nil
}
