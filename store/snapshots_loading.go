package store

import (
	"io"
	"sync"
	"sync/atomic"

	"trivet/internal/sizing"
	"trivet/internal/trivetpb"
)

// A snapshot install or a restore replaces a large state in three steps, so that memory never holds two:
//
//  1. Verify the file. This is the decoder of step 3, told to keep almost nothing.
//  2. Drop the state, and abort the readers that hold Views of it.
//  3. Load the file. Only a read error can fail here, and then the member must restart.
//
// Each member decides for itself. No result, hash or file depends on it.

// LoadOptions limit the memory of a snapshot install or a restore. With the zero value, both states and
// the staged file are in memory at once.
type LoadOptions struct {
	// LargeBytes is the size above which a state is dropped before the next one is loaded; 0 for no limit. From
	// levels.OneState, a nonzero value also spools a staged file that exceeds LargeBytes or 32 MiB, if OpenSpool
	// is set.
	LargeBytes uint64
	// Dropped, if set, is called between the drop and the load. It should give the old state's Views some
	// time to be closed, and then collect garbage.
	Dropped func(openViews func() int)
	// OpenSpool, if set, returns an empty temporary file. If that fails, or a write does, the rest of the
	// staged file stays in memory.
	OpenSpool func() (SpoolFile, error)
}

// SetLoadOptions must be called before the Store is used.
func (s *Store) SetLoadOptions(o LoadOptions) { s.snapshots.load = o }

func (o *LoadOptions) isLarge(bytes uint64) bool { return o.LargeBytes != 0 && bytes > o.LargeBytes }

func (o *LoadOptions) spools(fileBytes uint64) bool {
	return o.LargeBytes != 0 && fileBytes > min(o.LargeBytes, sizing.StagedBytes)
}

func (st *state) retainedBytes() uint64 {
	return st.heapBytes() + st.keys.obsoleteBytes()
}

// Loading reports whether the state was dropped and the next one is not loaded yet. It does not lock.
//
// No method shows an empty store meanwhile. Stats, Level, Revision, Index and APITokens describe the old
// state. View, Watch and watchers that are behind fail with NOT_FRESH. Reads that cannot fail, such as Get,
// wait for the next state; after a failed load there is none.
func (s *Store) Loading() bool { return s.mu.gap.Load() != nil }

// NotLoaded returns the error of a read while the Store is Loading.
func NotLoaded() *trivetpb.Problem {
	return trivetpb.Problemf(trivetpb.Code_NOT_FRESH, "this member is loading a snapshot: retry, or use another member")
}

// stateLock is the store's lock, whose readers also wait while there is no state.
type stateLock struct {
	sync.RWMutex
	// gap is nil unless the Store is Loading. It changes under the write lock.
	gap atomic.Pointer[gap]
}

// gap is the time between two states.
type gap struct {
	stats Stats // the Stats of the old state
	ended chan struct{}
}

// RLock locks for reading once there is a state.
func (l *stateLock) RLock() {
	for {
		l.RWMutex.RLock()
		g := l.gap.Load()
		if g == nil {
			return
		}
		l.RUnlock()
		<-g.ended
	}
}

// rLockNow locks for reading without waiting for a load to finish. The state may then be only a remnant.
func (l *stateLock) rLockNow() { l.RWMutex.RLock() }

// droppedStats returns the Stats of the old state while the Store is Loading, and otherwise nil.
func (l *stateLock) droppedStats() *Stats {
	if g := l.gap.Load(); g != nil {
		return &g.stats
	}
	return nil
}

func (l *stateLock) endGap() {
	if g := l.gap.Swap(nil); g != nil {
		close(g.ended)
	}
}

// remnant returns a state without data. It has only the counters, settings, lineage and API tokens of st, which
// outlast a restore.
func (st *state) remnant() *state {
	r := newState()
	r.index, r.revision, r.ClockMS, r.Settings = st.index, st.revision, st.ClockMS, st.Settings
	r.seed, r.nextID, r.nextToken, r.lineage = st.seed, st.nextID, st.nextToken, st.lineage
	r.apiTokens.CopyFrom(&st.apiTokens)
	r.apiTokens.Freeze()
	return r
}

// drop replaces the state by its remnant, and returns the pins of its Views. The caller must hold s.mu.
// The next call of replace ends the gap.
func (s *Store) drop(remnant *state, stats Stats) *pins {
	old := s.state.keys.dropViews()
	s.state = remnant
	s.watches.DropFrames()
	s.mu.gap.CompareAndSwap(nil, &gap{stats, make(chan struct{})})
	return old
}

// reclaim frees the memory of a dropped state. The caller must not hold s.mu.
func (s *Store) reclaim(old *pins) {
	s.readers.evict(s.state, true)
	if s.snapshots.load.Dropped != nil {
		s.snapshots.load.Dropped(old.views)
	}
}

// Install is Restore for a caller that stops if it fails. If the state is large, Install first verifies the
// same snapshot in a reader from reopen, and then drops the state before it reads r. After an error, the
// state is unchanged unless the Store is Loading.
func (s *Store) Install(r io.Reader, reopen func() (io.ReadCloser, error)) error {
	if s.snapshots.load.isLarge(s.state.retainedBytes()) {
		file, err := reopen()
		if err != nil {
			return err
		}
		_, err = verifyState(file, s.level)
		_ = file.Close() // it was only read
		if err != nil {
			return err
		}
		s.mu.Lock()
		old := s.drop(s.state.remnant(), s.state.stats())
		s.mu.Unlock()
		s.tendSpool()
		s.reclaim(old)
	}
	return s.Restore(r)
}

// Restore replaces the state with the snapshot in r, which must have no trailing data. On failure
// the state is unchanged, and the error is ErrSnapshotCorrupt, ErrSnapshotVersion or a read error.
// Concurrent reads see either state, and open Views keep theirs. Both states are in memory during
// the call.
func (s *Store) Restore(r io.Reader) error {
	st, err := readState(r, s.level, &s.snapshots.load)
	if err != nil {
		return err
	}
	defer s.watches.Wake()
	s.mu.Lock()
	s.replace(st)
	s.mu.Unlock()
	s.awaiting.wakeAll()
	s.wakeWorkers(nil, true)
	s.readers.evict(st, true)
	s.tendSpool()
	return nil
}
