package recovery

import (
	"errors"
	"fmt"
	"runtime"

	"github.com/hashicorp/raft"

	"trivet/internal/atomicfile"
	"trivet/internal/sizing"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/datadir"
	"trivet/store"
)

// newOfflineStore returns a store for replaying a log. Like a running member's store, it drops a large state
// before it loads a restored one.
func newOfflineStore(dir string, memoryBytes uint64) *store.Store {
	s := store.New()
	s.SetLoadOptions(store.LoadOptions{
		LargeBytes: sizing.LargeState(memoryBytes),
		Dropped:    func(func() int) { runtime.GC() },
		OpenSpool:  func() (store.SpoolFile, error) { return atomicfile.CreateUnlinked(dir, datadir.SpoolPattern) },
	})
	return s
}

// replay builds the state from the snapshot and the log. That includes entries that were never committed. If the
// member had just received a snapshot, which replaces part of its log, the result can include one unacknowledged
// write of a former leader and lack an earlier one.
func (r *recovery) replay() error {
	last, err := r.lastToReplay()
	if err != nil {
		return err
	}
	if err := r.loadSnapshot(); err != nil {
		return err
	}
	for r.last < last {
		var l raft.Log
		if err := r.logs.GetLog(r.last+1, &l); err != nil {
			return err
		}
		if err := r.apply(&l); err != nil {
			return err
		}
		r.last, r.term = l.Index, l.Term
	}
	r.store.Advance(r.last)
	return r.failed
}

// lastToReplay returns the index of the last entry to keep. r.last must be the end of the snapshot.
func (r *recovery) lastToReplay() (uint64, error) {
	last, err := r.logs.LastIndex()
	if r.stale || last < r.last {
		last = r.last
	}
	switch stop := r.options.StopBefore; {
	case err != nil || stop == 0:
		return last, err
	case stop <= r.last:
		return 0, fmt.Errorf("cannot stop before entry %d, because the snapshot has all entries up to %d: use another member, or restore a backup", stop, r.last)
	case stop == 1:
		return 0, errors.New("cannot stop before entry 1, because nothing would remain")
	case stop > last+1: // an interrupted recovery leaves a log that ends at stop-1
		return 0, fmt.Errorf("cannot stop before entry %d, because this member's log ends at %d: use a member that has reached that entry", stop, last)
	default:
		return stop - 1, nil
	}
}

func (r *recovery) loadSnapshot() error {
	metas, err := r.snaps.List()
	if err != nil || len(metas) == 0 {
		return err
	}
	meta, source, err := r.snaps.Open(metas[0].ID)
	if err != nil {
		return err
	}
	defer source.Close()
	if err = r.store.Restore(source); err == nil && r.store.Index() != meta.Index {
		err = errors.New("its index does not match its meta.json")
	}
	if err != nil {
		return fmt.Errorf("latest snapshot in %s: %w", r.snaps.Where, err)
	}
	return nil
}

// apply applies an entry, and returns a panic as an error. The store is unusable after any error.
func (r *recovery) apply(l *raft.Log) (err error) {
	if l.Type != raft.LogCommand {
		return nil
	}
	defer func() {
		if cause := recover(); cause != nil {
			err = PanicError(l, cause)
		}
	}()
	var decoder trivetpb.Decoder // as in raftnode/apply.go; UnmarshalVT would reject deeply nested entries
	entry, err := decoder.Entry(l.Data)
	if err == nil {
		if r.options.OnEntry != nil {
			r.options.OnEntry(r.store, entry)
		}
		_, err = r.store.Apply(l.Index, entry)
	}
	switch {
	case errors.Is(err, store.ErrStateLost):
		return fmt.Errorf("log entry %d: %w", l.Index, err)
	case err != nil:
		return fmt.Errorf("log entry %d cannot be applied by this version: %w", l.Index, err)
	}
	return nil
}

// PanicError describes a panic while an entry was applied, and says how to recover from it.
func PanicError(l *raft.Log, cause any) error {
	return fmt.Errorf("panic while applying log entry %d of term %d: %v; if every member stops at this entry, see trivet recover --stop-before %[1]d",
		l.Index, l.Term, cause)
}
