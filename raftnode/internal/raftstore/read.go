package raftstore

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/logentry"
)

// GetLog reads one entry. A corrupt entry poisons the store, and the call then does not return
// while raft runs (abandon).
func (g *Log) GetLog(index uint64, l *raft.Log) error {
	g.mu.Lock()
	broken, cached := g.broken, g.inMemory(index)
	atSnapshot, term := index == g.snapshotIndex, g.snapshotTerm
	g.mu.Unlock()
	if atSnapshot && index > 1 && (cached == nil || cached.Term != term) {
		return g.readSnapshotEnd(index, term, l)
	}
	if cached != nil {
		*l = *cached
		return nil
	}
	if broken != nil {
		g.abandon()
		return broken
	}
	return g.read(index, l)
}

// ErrGone is returned for an entry that has been compacted. Load also returns it for an entry that has been
// replaced.
var ErrGone = errors.New("the log entry has been compacted")

// Read is like GetLog for callers other than raft. It returns ErrGone for a compacted entry and
// raft.ErrLogNotFound for a future one. A corrupt entry stops the member, but Read still returns.
func (g *Log) Read(index uint64, l *raft.Log) error {
	g.mu.Lock()
	broken, cached, covered := g.broken, g.inMemory(index), g.snapshotIndex
	g.mu.Unlock()
	switch {
	case broken != nil:
		return broken
	case cached != nil:
		*l = *cached
		return nil
	}
	err := g.Inner.GetLog(index, l)
	if errors.Is(err, raft.ErrLogNotFound) {
		if first, ferr := g.Inner.FirstIndex(); ferr != nil {
			return cmp.Or(g.err(), ferr) // the store may have been closed meanwhile
		} else if index < first || index <= covered {
			return ErrGone
		}
		return raft.ErrLogNotFound
	}
	return g.check(index, l, err)
}

// read reads an entry from Inner and verifies it.
func (g *Log) read(index uint64, l *raft.Log) error {
	err := g.Inner.GetLog(index, l)
	if errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	if err = g.check(index, l, err); err != nil {
		g.abandon()
	}
	return err
}

// check verifies the outcome of reading an entry. A read error, a bad checksum or a wrong index poisons the
// store.
func (g *Log) check(index uint64, l *raft.Log, err error) error {
	if err == nil {
		if _, err = logentry.Decode(l); err == nil && l.Index != index {
			err = fmt.Errorf("is entry %d", l.Index)
		}
	}
	if err != nil {
		err = fmt.Errorf("log entry %d in %s: %w", index, g.Where, err)
		g.poison(err)
		return g.err() // return the first failure, which may be a concurrent Close
	}
	return nil
}

// TermOf returns an entry's term, or 0 if it is not in the log. Other errors are those of Read.
func (g *Log) TermOf(index uint64) (uint64, error) {
	var l raft.Log
	err := g.Read(index, &l)
	if errors.Is(err, ErrGone) || errors.Is(err, raft.ErrLogNotFound) {
		return 0, nil
	}
	return l.Term, err
}

// Verify checks every entry, so that Open rejects a corrupt log before raft sees it. It returns the
// first and last index.
func (g *Log) Verify() (first, last uint64, err error) {
	if first, err = g.FirstIndex(); err != nil {
		return 0, 0, fmt.Errorf("log in %s: %w", g.Where, err)
	}
	if last, err = g.LastIndex(); err != nil {
		return 0, 0, fmt.Errorf("log in %s: %w", g.Where, err)
	}
	if last == 0 {
		return 0, 0, nil
	}
	scan := g.scan
	if s, ok := g.Inner.(Scanner); ok {
		scan = s.Scan
	}
	next, term := first, uint64(0)
	err = scan(first, last, func(l *raft.Log) error {
		m, err := logentry.Decode(l)
		switch {
		case err != nil:
			return fmt.Errorf("log entry %d in %s: %w", next, g.Where, err)
		case l.Index != next, m.Term != l.Term, l.Term < term:
			return fmt.Errorf("log entry %d in %s: is entry %d of term %d, proposed in %d, after one of term %d",
				next, g.Where, l.Index, l.Term, m.Term, term)
		}
		next, term = l.Index+1, l.Term
		g.sizes.add(l.Index, len(l.Data))
		g.large.add(l)
		if l.Type == raft.LogConfiguration {
			kept := *l
			kept.Data, kept.Extensions = bytes.Clone(l.Data), bytes.Clone(l.Extensions)
			g.noteConfiguration(&kept)
		}
		return nil
	})
	return first, last, err
}

// Scanner is a log store with efficient sequential reads. An entry's Data and Extensions are valid
// until visit returns. Read errors name the entry.
type Scanner interface {
	Scan(first, last uint64, visit func(*raft.Log) error) error
}

// scan is the fallback for stores that do not implement Scanner.
func (g *Log) scan(first, last uint64, visit func(*raft.Log) error) error {
	for i := first; i <= last; i++ {
		var l raft.Log
		if err := g.Inner.GetLog(i, &l); err != nil {
			return fmt.Errorf("log entry %d in %s: %w", i, g.Where, err)
		}
		if err := visit(&l); err != nil {
			return err
		}
	}
	return nil
}
