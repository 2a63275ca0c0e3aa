package backup

import (
	"cmp"
	"runtime"

	"trivet/internal/atomicfile"
	"trivet/internal/memlimit"
	"trivet/internal/sizing"
	"trivet/store"
)

// loadOptions returns options with which a replay holds only one large state in memory at a time, like a member
// with this process's memory limit.
func (a *Archive) loadOptions() store.LoadOptions {
	return store.LoadOptions{
		LargeBytes: sizing.LargeState(cmp.Or(a.memoryBytes, memlimit.Own())),
		Dropped:    func(func() int) { runtime.GC() },
		OpenSpool:  a.openSpool,
	}
}

// openSpool returns an unlinked temporary file for a snapshot upload in the log. If the replay ends in the
// middle of the upload, the garbage collector closes the file.
func (a *Archive) openSpool() (store.SpoolFile, error) {
	return atomicfile.CreateUnlinked(a.Spool, "trivet-replay-*.part")
}

// newReplayer returns a replayer with an empty state.
func newReplayer(load store.LoadOptions) *replayer {
	p := &replayer{state: store.New(), load: load}
	p.state.SetLoadOptions(load)
	return p
}

// fitsTwice reports whether two copies of the state take no more memory than a full member's state.
func (p *replayer) fitsTwice() bool {
	stats := p.state.Stats()
	return p.load.LargeBytes == 0 || p.state.HeapBytes()+stats.ObsoleteBytes <= 2*p.load.LargeBytes
}
