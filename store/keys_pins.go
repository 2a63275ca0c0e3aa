package store

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"trivet/store/internal/btrees"
)

// pins tracks the compact revisions at which the open Views were opened. History after the oldest is not cut,
// even if it is compacted. Readers thus affect only memory use, never the logical state.
type pins struct {
	mu sync.Mutex
	// held counts the open Views by compact revision. It has no zero counts.
	held btrees.Map[uint64, int]
	// compacted is the size of all changes that were ever compacted; see View.PinnedBytes.
	compacted atomic.Uint64
	// dropped is set once the store has dropped the state, whose Views must then be closed soon.
	dropped atomic.Bool
}

func (p *pins) add(revision uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n, _ := btrees.Of(&p.held).Get(revision)
	btrees.Of(&p.held).Set(revision, n+1)
}

func (p *pins) drop(revision uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n, _ := btrees.Of(&p.held).Get(revision); n > 1 {
		btrees.Of(&p.held).Set(revision, n-1)
	} else {
		btrees.Of(&p.held).Delete(revision)
	}
}

// views returns the number of open Views.
func (p *pins) views() (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, held := range btrees.Of(&p.held).Values() {
		n += held
	}
	return n
}

// oldest returns the lower of its argument and the oldest pinned revision, if there is one.
func (p *pins) oldest(none uint64) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if revision, _, ok := btrees.Of(&p.held).Min(); ok {
		return min(revision, none)
	}
	return none
}

// ErrDropped ends the writing of a snapshot whose View would keep a dropped state in memory.
var ErrDropped = errors.New("the state is being replaced")

// untilDropped is a writer for a View's snapshot that fails with ErrDropped once the View's state is dropped.
type untilDropped struct {
	w    io.Writer
	pins *pins
}

func (u untilDropped) Write(b []byte) (int, error) {
	if u.pins.dropped.Load() {
		return 0, ErrDropped
	}
	return u.w.Write(b)
}

// abortOnDrop returns a writer that fails once the View's state is dropped.
func (v *View) abortOnDrop(w io.Writer) io.Writer { return untilDropped{w, v.state.keys.pins} }

// dropViews tells the Views of the state that it is being dropped, and returns their pins.
func (room *keyRoom) dropViews() *pins {
	room.pins.dropped.Store(true)
	return room.pins
}
