package raftconf

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Configurations tracks Raft configurations with their log indexes, which raft does not expose.
//
// The latest stored configuration is in effect even if uncommitted (Raft dissertation §4.1); it is
// recorded here before raft uses it. Only the latest committed one can justify telling a peer that
// it was removed. The latest applied one is shown to users.
//
// A member that joins replays configurations from before its admission. Their members may be long gone, and its own ID in
// them is a predecessor's. So they are tracked, but never returned.
type Configurations struct {
	id, incarnation string // this member's ID and incarnation
	joinedAt        uint64
	admitted        atomic.Bool // see Admitted; written under mu

	mu sync.Mutex
	// first is the index of the earliest configuration that is visible to callers, or math.MaxUint64 until a
	// configuration has included this member.
	first     uint64
	committed raft.Configuration // the latest applied configuration
	index     uint64             // log index of committed; 0 if there is none
	// stored has the configurations in the log after committed, oldest first.
	stored []storedConfiguration
	// recorded is an index that was known to be committed before this start (CommittedThrough).
	recorded uint64
	// has is the index of the latest committed configuration that includes this member, or of its admission.
	has     uint64
	changed chan struct{} // closed and replaced when committed changes
}

type storedConfiguration struct {
	index uint64
	conf  raft.Configuration
}

// NewConfigurations returns the tracker for a member that was admitted no earlier than entry joinedAt. arrived
// is true if the member has already applied a configuration that includes it.
func NewConfigurations(id, incarnation string, joinedAt uint64, arrived bool) *Configurations {
	c := &Configurations{id: id, incarnation: incarnation, joinedAt: joinedAt, first: math.MaxUint64, has: joinedAt, changed: make(chan struct{})}
	if arrived {
		c.first = max(joinedAt, 1)
	}
	return c
}

// newest returns the configuration that raft uses. The caller holds mu.
func (c *Configurations) newest() storedConfiguration {
	if len(c.stored) > 0 {
		return c.stored[len(c.stored)-1]
	}
	return storedConfiguration{c.index, c.committed}
}

// noteAdmission updates first and admitted. It must be called after every change, with the configuration that
// was added, if any. The caller must hold mu.
func (c *Configurations) noteAdmission(added storedConfiguration) {
	if added.index >= c.joinedAt && hasIncarnation(added.conf, c.id, c.incarnation) {
		c.first = min(c.first, added.index)
	}
	c.admitted.Store(c.newest().index >= c.first)
}

// Admitted reports whether the log has reached this member's admission. It does not block.
func (c *Configurations) Admitted() bool { return c.admitted.Load() }

// PredecessorVotes reports whether the configuration that raft uses predates this member's admission, and lists
// an earlier incarnation of its ID as a voter.
func (c *Configurations) PredecessorVotes() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.Admitted() && IsVoter(c.newest().conf, c.id)
}

// Store records a configuration entry.
func (c *Configurations) Store(index uint64, data []byte) {
	conf := raft.DecodeConfiguration(data)
	c.mu.Lock()
	defer c.mu.Unlock()
	if index > c.index {
		c.stored = append(c.stored, storedConfiguration{index, conf})
		c.noteAdmission(c.newest())
	}
}

// CommittedThrough records that the log was committed up to an index before this start. The member
// applies those entries again only once it has found a leader.
func (c *Configurations) CommittedThrough(index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.recorded = index
}

// Cut discards the configurations from an index on, after log truncation.
func (c *Configurations) Cut(from uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stored = slices.DeleteFunc(c.stored, func(s storedConfiguration) bool { return s.index >= from })
	c.noteAdmission(storedConfiguration{})
}

// Commit records conf, at log index index, as the latest committed configuration up to through, an applied or
// snapshot index. Any later configuration that was stored up to through came from a deposed leader, and is
// dropped. It returns false if nothing changed.
func (c *Configurations) Commit(index uint64, conf raft.Configuration, through uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.noteAdmission(storedConfiguration{index, conf})
	before := len(c.stored)
	c.stored = slices.DeleteFunc(c.stored, func(s storedConfiguration) bool { return s.index <= through })
	if index <= c.index {
		return len(c.stored) < before
	}
	c.committed, c.index = conf.Clone(), index
	if hasIncarnation(conf, c.id, c.incarnation) {
		c.has = max(c.has, index)
	}
	close(c.changed)
	c.changed = make(chan struct{})
	return true
}

// Now returns the latest applied configuration, which must not be modified, its index, and a channel that is
// closed on the next change. The configuration is empty until this member has applied its own admission.
func (c *Configurations) Now() (raft.Configuration, uint64, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.index < c.first {
		return raft.Configuration{}, 0, c.changed
	}
	return c.committed, c.index, c.changed
}

// Claim returns the index of the latest configuration, committed or not, that includes this member. Peers use
// it to decide whether to accept this member's connections.
func (c *Configurations) Claim() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range slices.Backward(c.stored) {
		if s.index >= c.first && hasIncarnation(s.conf, c.id, c.incarnation) {
			return s.index
		}
	}
	return c.has
}

// Known holds the configurations used to admit peers and count their responses.
type Known struct {
	// Newest is the latest configuration in the log, or empty, and NewestIndex is its index.
	Newest      raft.Configuration
	NewestIndex uint64
	// Certain is the latest configuration known to be committed: the last applied or recorded as committed,
	// or the second to last stored, since raft makes one change at a time. The one that admitted this member is always certain.
	Certain raft.Configuration
	Index   uint64
}

func (c *Configurations) Known() Known {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.Admitted() {
		return Known{}
	}
	k := Known{Newest: c.committed, NewestIndex: c.index, Certain: c.committed, Index: c.index}
	if last := len(c.stored) - 1; last >= 0 {
		k.Newest, k.NewestIndex = c.stored[last].conf, c.stored[last].index
		switch {
		case k.NewestIndex <= c.recorded:
			k.Certain, k.Index = k.Newest, k.NewestIndex
		case last > 0 && c.stored[last-1].index >= c.first:
			k.Certain, k.Index = c.stored[last-1].conf, c.stored[last-1].index
		case c.index < c.first:
			k.Certain, k.Index = k.Newest, k.NewestIndex
		}
	}
	return k
}

// Admits reports whether to admit a peer with the given ID and incarnation. The peer must be in the latest
// configuration or the committed one (its removal may still fail), or claim a configuration later than the
// committed one.
func (k Known) Admits(id, incarnation string, claim uint64) bool {
	return hasIncarnation(k.Newest, id, incarnation) || hasIncarnation(k.Certain, id, incarnation) || claim > k.Index
}

// Witnesses reports whether a peer's evidence of a rollback counts. If this member knows a configuration, the
// peer must be in the latest one, or claim a later one. A removed member's evidence does not count, because
// removing a member gives up any data that only it holds.
func (k Known) Witnesses(id, incarnation string, claim uint64) bool {
	return k.NewestIndex == 0 || hasIncarnation(k.Newest, id, incarnation) || claim > k.NewestIndex
}

// Has reports whether the latest configuration includes the member with this ID and incarnation.
func (k Known) Has(id, incarnation string) bool { return hasIncarnation(k.Newest, id, incarnation) }

// Votes reports whether the member with this ID and incarnation is a voter in the latest configuration.
func (k Known) Votes(id, incarnation string) bool {
	return IsVoter(k.Newest, id) && hasIncarnation(k.Newest, id, incarnation)
}

// NeverVoted reports whether a peer was admitted after the bootstrap, and therefore as a replica, and claims no
// configuration later than the one that admitted it, so that it cannot have been promoted. If such a peer
// leads, it has elected itself under the configuration of an earlier incarnation, as release 0.5 and earlier
// can.
func NeverVoted(joinedAt, claim uint64) bool { return joinedAt > 1 && claim <= joinedAt }

// Counts reports whether responses from the given incarnation count as those of member id: it must match the
// configured incarnation. Counts is true for an ID in neither configuration, because such a member is only sent
// its final messages.
func (k Known) Counts(id, incarnation string) bool {
	s, ok := ServerOf(k.Newest, id)
	if !ok {
		s, ok = ServerOf(k.Certain, id)
	}
	return !ok || MatchesIncarnation(s, incarnation)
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

// Voters returns the IDs of the voters.
func Voters(conf raft.Configuration) []string {
	var ids []string
	for _, s := range conf.Servers {
		if s.Suffrage == raft.Voter {
			ids = append(ids, string(s.ID))
		}
	}
	return ids
}

// OtherVoters returns the IDs of the voters except self.
func OtherVoters(conf raft.Configuration, self string) []string {
	return slices.DeleteFunc(Voters(conf), func(id string) bool { return id == self })
}

// IsVoter reports whether a member votes.
func IsVoter(conf raft.Configuration, id string) bool {
	s, ok := ServerOf(conf, id)
	return ok && s.Suffrage == raft.Voter
}
