package raftnode

import (
	"cmp"
	"context"
	"runtime"
	"time"

	"trivet/internal/atomicfile"
	"trivet/internal/sizing"
	"trivet/raftnode/internal/datadir"
	"trivet/store"
)

// To save memory, the store drops a large state before it loads a snapshot or a backup (store/snapshots_loading.go). This
// file provides the store's hooks for that, and handles the reads that arrive meanwhile.

const (
	// viewGrace is how long a load waits for open Views of the dropped state to be closed. API responses and
	// snapshots are aborted at once, so only an embedding program can hold a View that long.
	viewGrace = 5 * time.Second
	// loadGrace is how long a read waits for a load to finish. After a restore, members finish loading at about
	// the same time, and a client that got a response from one member expects the rest to serve too.
	loadGrace = time.Second
)

func (n *Node) loadOptions() store.LoadOptions {
	o := store.LoadOptions{LargeBytes: sizing.LargeState(n.memoryLimit()), Dropped: n.stateDropped}
	if n.cfg.DataDir != "" {
		o.OpenSpool = n.openSpool
	}
	if n.cfg.changeLoad != nil {
		n.cfg.changeLoad(n, &o)
	}
	return o
}

// stateDropped waits up to viewGrace for the old state's views to close, and garbage-collects that state before
// the new one is loaded. The garbage collector would otherwise let the heap grow to a goal that is still based
// on the old state.
func (n *Node) stateDropped(openViews func() int) {
	n.log.Info("dropped the state to load a verified snapshot; reads fail until it is loaded")
	for end := time.Now().Add(viewGrace); openViews() > 0 && time.Now().Before(end) && n.ctx.Err() == nil; {
		time.Sleep(5 * time.Millisecond)
	}
	if views := openViews(); views > 0 && n.ctx.Err() == nil {
		n.log.Warn("open views keep the old state in memory beside the new one", "views", views)
	}
	runtime.GC()
}

// openSpool returns a file for the upload of a restore.
func (n *Node) openSpool() (store.SpoolFile, error) {
	f, err := atomicfile.CreateUnlinked(n.cfg.DataDir, datadir.SpoolPattern)
	if err != nil {
		n.log.Warn("cannot create a temporary file, so the backup is staged in memory", "error", err)
		return nil, err
	}
	return n.disk.Spool(f), nil
}

// awaitLoaded waits up to loadGrace while the store is loading a state, and returns an error if it still is. A
// stale read fails without waiting.
func (n *Node) awaitLoaded(ctx context.Context, c Consistency) error {
	if !n.store.Loading() {
		return nil
	}
	if index := n.store.Index(); c != Stale && n.store.Loading() {
		ctx, cancel := context.WithTimeout(ctx, loadGrace)
		defer cancel()
		_ = n.reads.AwaitIndex(ctx, index+1) // the check of Loading below decides the result
	}
	if !n.store.Loading() {
		return nil
	}
	return cmp.Or[error](n.stopped(), store.NotLoaded())
}
