package backup

import (
	"cmp"
	"io"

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
	view  *store.View
	stats store.Stats
}

func (c *cutter) close() {
	if c.view != nil {
		c.view.Close()
	}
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
	// The entry may pass the revision, so keep the state before it.
	stats := c.state.Stats()
	before, err := c.state.View(0)
	if err != nil {
		return false, err
	}
	results, err := c.state.Apply(e.Index, entry)
	if err != nil {
		before.Close()
		return false, applyError(e, err)
	}
	within := c.included(e.Index, entry, results)
	if within == len(results) && c.state.Revision() <= c.to.Revision {
		before.Close()
		return false, nil
	}
	c.view, c.stats = before, stats
	if within == 0 {
		return true, nil
	}
	c.decoder.Reset()
	return true, c.cut(e, within)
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
	return uint64(len(entry.Commands))
}

// cut applies only the first commands of an entry to the state before it.
func (c *cutter) cut(e logstream.Entry, commands int) error {
	before, again := c.view, store.New()
	r, w := io.Pipe()
	go func() { w.CloseWithError(before.WriteSnapshot(w)) }()
	err := again.Restore(r)
	r.CloseWithError(err)
	if err != nil {
		return err
	}
	entry, err := c.decoder.Entry(e.Data)
	if err != nil {
		return err
	}
	if err := again.ApplyFirst(e.Index, entry, commands); err != nil {
		return err
	}
	if again.Revision() > c.to.Revision {
		return nil // the commands were retries, whose results hid the expiries before them
	}
	c.result.At = cmp.Or(e.At, c.result.At)
	c.state = again
	c.view = nil
	before.Close()
	return nil
}

// write writes the state at the restore point, and closes c.
func (c *cutter) write(w io.Writer) (Restored, error) {
	defer c.close()
	r := c.result
	if c.view == nil {
		view, err := c.state.View(0)
		if err != nil {
			return r, err
		}
		c.view, c.stats = view, c.state.Stats()
	}
	var size byteCounter
	err := c.view.WriteSnapshot(io.MultiWriter(w, &size))
	r.Index, r.Revision, r.Keys = c.stats.Index, c.stats.Revision, c.stats.Keys
	r.DataBytes, r.FileBytes, r.ReservedBytes = c.stats.Bytes, uint64(size), c.stats.ReservedBytes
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
