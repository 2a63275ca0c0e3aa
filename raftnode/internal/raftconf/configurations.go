package raftconf

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// Configurations is what this member knows of who the members are, with the log
// entries that say so: raft tells no index of a configuration.
//
// Three of them matter, and differ. The newest stored one is what a server goes by
// (Raft dissertation §4.1), committed or not. raft keeps it, and
// Node.configuration returns it; this one has it a moment earlier, before raft
// counts anything by it. The newest that is committed for certain is what may be
// told to others as a fact: that somebody is no member any more. The newest
// applied one is what is shown to users.
type Configurations struct {
	id, folder string // this member's

	mu        sync.Mutex
	committed raft.Configuration // the newest applied
	index     uint64             // its entry; 0 while none is known
	// stored are the configurations in the log behind committed, oldest first.
	stored []storedConfiguration
	// has is the newest committed configuration that has this member, or the
	// entry by which it was let in.
	has     uint64
	changed chan struct{} // closed at the next committed configuration
}

type storedConfiguration struct {
	index uint64
	conf  raft.Configuration
}

func NewConfigurations(id, folder string, joinedAt uint64) *Configurations {
	return &Configurations{id: id, folder: folder, has: joinedAt, changed: make(chan struct{})}
}

// Store notes an entry of the log that is a configuration.
func (c *Configurations) Store(index uint64, data []byte) {
	conf := raft.DecodeConfiguration(data)
	c.mu.Lock()
	defer c.mu.Unlock()
	if index > c.index {
		c.stored = append(c.stored, storedConfiguration{index, conf})
	}
}

// Cut forgets what was stored from an entry on: the log was truncated there.
func (c *Configurations) Cut(from uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stored = slices.DeleteFunc(c.stored, func(s storedConfiguration) bool { return s.index >= from })
}

// Commit takes a committed configuration: the newest up to an entry (through) that
// was applied, or that a snapshot ends with. Any other that was stored up to there is
// of a deposed leader, whose log the snapshot took the place of. It returns false if
// nothing is new in that.
func (c *Configurations) Commit(index uint64, conf raft.Configuration, through uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := len(c.stored)
	c.stored = slices.DeleteFunc(c.stored, func(s storedConfiguration) bool { return s.index <= through })
	if index <= c.index {
		return len(c.stored) < before
	}
	c.committed, c.index = conf.Clone(), index
	if hasFolder(conf, c.id, c.folder) {
		c.has = max(c.has, index)
	}
	close(c.changed)
	c.changed = make(chan struct{})
	return true
}

// Now returns the newest applied configuration, which is not to be changed, its
// entry, and a channel that is closed at the next.
func (c *Configurations) Now() (raft.Configuration, uint64, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.committed, c.index, c.changed
}

// Claim is the newest configuration known here that has this member, committed
// or not: what it shows to others to be let in.
func (c *Configurations) Claim() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range slices.Backward(c.stored) {
		if hasFolder(s.conf, c.id, c.folder) {
			return s.index
		}
	}
	return c.has
}

// Known is what a member lets others in and counts their answers by.
type Known struct {
	// Newest is the newest in the log, and NewestIndex its entry; no servers if there is none.
	Newest      raft.Configuration
	NewestIndex uint64
	// Certain is the newest that is committed for certain, and index its entry: the
	// newest applied, or the newest stored but one. raft makes none before the one
	// before it is committed. The initial one is given, not made, and holds before
	// anything is committed.
	Certain raft.Configuration
	Index   uint64
}

func (c *Configurations) Known() Known {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := Known{Newest: c.committed, NewestIndex: c.index, Certain: c.committed, Index: c.index}
	if last := len(c.stored) - 1; last >= 0 {
		k.Newest, k.NewestIndex = c.stored[last].conf, c.stored[last].index
		switch {
		case last > 0:
			k.Certain, k.Index = c.stored[last-1].conf, c.stored[last-1].index
		case c.index == 0 && c.stored[0].index == 1:
			k.Certain, k.Index = c.stored[0].conf, 1
		}
	}
	return k
}

// Lets says whether a member with some folder, which claims to be one by the
// configuration of an entry, is let in: if it is one by the newest configuration,
// or by the one that is committed for certain (its removal may come to nothing
// yet), or by a later one, of which this member has not heard.
func (k Known) Lets(id, folder string, claim uint64) bool {
	return hasFolder(k.Newest, id, folder) || hasFolder(k.Certain, id, folder) || claim > k.Index
}

// Counts says whether what a folder answers may be counted for a member: what is
// counted is counted by the newest configuration, so by the folder that has. A
// member that is not in it is called by its last words only.
func (k Known) Counts(id, folder string) bool {
	s, ok := ServerOf(k.Newest, id)
	if !ok {
		s, ok = ServerOf(k.Certain, id)
	}
	return !ok || IsFolder(s, folder)
}

func ServerOf(conf raft.Configuration, id string) (raft.Server, bool) {
	for _, s := range conf.Servers {
		if string(s.ID) == id {
			return s, true
		}
	}
	return raft.Server{}, false
}

func HasServer(conf raft.Configuration, id string) bool {
	_, ok := ServerOf(conf, id)
	return ok
}

// Voters returns the ids of those that vote.
func Voters(conf raft.Configuration) []string {
	var ids []string
	for _, s := range conf.Servers {
		if s.Suffrage == raft.Voter {
			ids = append(ids, string(s.ID))
		}
	}
	return ids
}
