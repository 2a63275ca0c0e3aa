package store

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/levels"
	"trivet/store/internal/statehash"
)

// readTracker collects the reads that this member should report (limits_lastread.go). None of it is replicated, so its
// rules need no feature level, and a read that it misses can only cost a hit.
//
// A cache is the evictable keys of the innermost prefix quota or child quota that covers them, or of none. Its reads
// are tracked while a limit that can evict from it is over half full. It goes through rounds, and a read is reported
// if its key has not been used in the current round. A round ends with the turnover of a part of the cache's bytes.
// Reports therefore follow the writes, and a store that is only read reports each key once.
//
// Each child also has rounds, which follow its own limit and its own writes. A key's round begins whenever that of
// its cache or of one of its children does.
type readTracker struct {
	// caches is sorted by prefix, and immutable. It is nil while no cache is tracked. It changes under the store's
	// lock, at least for reading.
	caches atomic.Pointer[[]trackedCache]
	// turnoverBytes adds up the growth of evictable keys and the evicted bytes. The store's lock guards it.
	turnoverBytes uint64
	// children is nil until a child quota is tracked. It changes under the store's lock, at least for reading, so
	// gets use the pointer in their cache instead.
	children *childRounds
	wake     chan struct{}
	// handled spares most gets the search of the last reads, which takes longer than the get. A key's slot has its
	// tag if the key was used in the current round, or is in the next report. It is allocated before caches is set.
	handled *[handledSlots]atomic.Uint32

	// mu guards the keys of the next report, and their total length. Readers never wait for it.
	mu       sync.Mutex
	keys     btrees.KeySet
	keyBytes int
	// full is set once the next report has no room. It changes under mu.
	full atomic.Bool
}

const handledSlots = 1 << 15

// roundsPerCache is the number of rounds in which the turnover reaches the size of a cache. In a full cache, each
// written byte counts twice, so a round lasts for an eighth of that size.
const roundsPerCache = 4

type trackedCache struct {
	prefix string // empty for the keys under no quota
	// round is zero if the cache is not tracked.
	round round
	// parents has the prefixes of the child quotas that cover the cache, and children the rounds of their children.
	parents  []string
	children *childRounds
}

// childRounds has the rounds of all children, by the hash of their prefix. Its size is fixed, and a get finds a round
// without searching the overrides. Children that share a slot only shorten each other's rounds.
type childRounds [1 << 15]childRound

type childRound struct {
	// revision is that at the start of the round, or 0 during the first.
	revision atomic.Uint64
	// elapsed is the part of the round that has passed. The store's lock guards it.
	elapsed float64
}

func (r *childRounds) of(child string) *childRound {
	return &r[statehash.OfText(child)%uint64(len(r))]
}

// childGrew records that the write of a revision has added bytes to a key under a child quota. A child's round
// lasts until it has grown by an eighth of the room that its limit leaves for evictable keys.
func (t *readTracker) childGrew(q *childQuota, key string, bytes, revision uint64) {
	if t.children == nil || bytes == 0 || q.EvictableBytes == 0 {
		return
	}
	child := q.child(q.childOf(key))
	if child.EvictableBytes == 0 {
		return
	}
	room := max(child.EvictableBytes, beyond(child.LimitBytes, child.UsedBytes-child.EvictableBytes))
	r := t.children.of(child.Prefix)
	if r.elapsed += 2 * roundsPerCache * float64(bytes) / float64(room); r.elapsed >= 1 {
		r.elapsed = 0
		r.revision.Store(revision)
	}
}

// round has the revision and the turnover at its start.
type round struct{ revision, turnoverBytes uint64 }

func newReadTracker() readTracker { return readTracker{wake: make(chan struct{}, 1)} }

// stop ends the tracking until NextReadReport reconsiders the caches.
func (t *readTracker) stop() {
	t.caches.Store(nil)
	t.children = nil
}

func (t *readTracker) tracking() bool { return t.caches.Load() != nil }

// note records a get of a key's newest version, which may be nil or a tombstone. key is not retained.
func (t *readTracker) note(key string, v *keyindex.Version, lastReads *btrees.Map[string, uint64]) {
	if t.tracking() && v.Evictable() {
		t.noteEvictable(key, v, lastReads)
	}
}

// noteRead is readTracker.note for a get outside a View.
func (room *limitRoom) noteRead(t *readTracker, key string, v *keyindex.Version) {
	t.note(key, v, room.lastReads.Map)
}

func (t *readTracker) noteEvictable(key string, v *keyindex.Version, lastReads *btrees.Map[string, uint64]) {
	start := t.roundStart(key)
	if v.Mod >= start || t.full.Load() {
		return
	}
	slot, tag := t.slotOf(key, start)
	switch {
	case slot.Load() == tag:
	case lastUse(key, v, lastReads) >= start:
		slot.Store(tag)
	case t.mu.TryLock():
		if t.add(key) {
			slot.Store(tag) // under mu, so that NextReadReport clears it afterwards
		}
		t.mu.Unlock()
	}
}

// add reports whether the key is now in the next report. It requires mu.
func (t *readTracker) add(key string) bool {
	if t.keys.Has(key) {
		return true
	}
	fits := t.keys.Len() < maxReportKeys && t.keyBytes+len(key) <= maxReportBytes
	if fits {
		t.keys.Add(strings.Clone(key))
		t.keyBytes += len(key)
		t.signal()
	}
	if !fits || t.keys.Len() == maxReportKeys {
		t.full.Store(true)
	}
	return fits
}

// slotOf returns a key's slot in handled, and its tag in the round that began at start. No tag is 0.
func (t *readTracker) slotOf(key string, start uint64) (*atomic.Uint32, uint32) {
	hash := statehash.OfText(key)
	return &t.handled[hash%handledSlots], uint32(statehash.Scramble(hash+start)) | 1
}

// roundStart returns the revision at which an evictable key's current round began, or 0 if its cache is not tracked.
func (t *readTracker) roundStart(key string) uint64 {
	caches := t.current()
	for i := len(caches) - 1; i >= 0; i-- {
		if cache := &caches[i]; strings.HasPrefix(key, cache.prefix) {
			start := cache.round.revision
			for _, parent := range cache.parents {
				if end := strings.IndexByte(key[len(parent):], '/'); end >= 0 {
					start = max(start, cache.children.of(key[:len(parent)+end+1]).revision.Load())
				}
			}
			return start
		}
	}
	return 0
}

func (t *readTracker) current() []trackedCache {
	if caches := t.caches.Load(); caches != nil {
		return *caches
	}
	return nil
}

// stateChanged asks for a call of NextReadReport, which reconsiders the caches.
func (t *readTracker) stateChanged(st *state) {
	if st.totals.evictables > 0 && st.Settings.Level >= levels.Reads || t.tracking() {
		t.signal()
	}
}

func (t *readTracker) signal() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// ReadReportDue returns a channel that receives a value when NextReadReport has work to do.
func (s *Store) ReadReportDue() <-chan struct{} { return s.tracker.wake }

// NextReadReport returns a command that reports the reads since the last call, or nil if there are none to report.
// It also decides which reads to track until the next call, so a Store tracks none before the first. Calls must be
// serialized.
func (s *Store) NextReadReport() *trivetpb.Command {
	t := &s.tracker
	t.mu.Lock()
	noted := t.keys
	t.keys, t.keyBytes = btrees.KeySet{}, 0
	t.full.Store(false)
	t.mu.Unlock()

	var keys [][]byte
	s.mu.rLockNow()
	st := s.state
	t.track(st)
	for _, key := range noted.All() { // an earlier report or a write may have made it young since it was noted
		slot, _ := t.slotOf(key, 0)
		slot.Store(0) // the report may be lost

		start := min(t.roundStart(key), st.revision) // a refused write may have started a child's round
		if v := st.keys.find(key).Newest(); v.Evictable() && lastUse(key, v, st.limits.lastReads.Map) < start {
			keys = append(keys, []byte(key))
		}
	}
	s.mu.RUnlock()
	if len(keys) == 0 {
		return nil
	}
	return &trivetpb.Command{Command: &trivetpb.Command_ReadReport{ReadReport: &trivetpb.ReadReport{Keys: keys}}}
}

// track decides which caches to track, and starts the rounds that are due.
func (t *readTracker) track(st *state) {
	if st.totals.evictables == 0 || st.Settings.Level < levels.Reads {
		t.stop()
		return
	}
	quota := st.quota(st.totals)
	storeIsFilling := quota != 0 && st.charged(st.totals) > quota/2
	quotas := st.limits.allQuotas()
	caches, tracked := make([]trackedCache, 1+len(quotas)), false
	if shared := st.chargeFor(st.shareSize()); shared > 0 && (storeIsFilling || shared > st.shareLimit()/2) {
		caches[0], tracked = t.trackCache(st, "", st.limits.evictables.main.size(quotas.uncovered()...).Bytes), true
	}
	for i, q := range quotas {
		caches[1+i].prefix = q.Prefix
		isFilling := func(around PrefixQuota) bool {
			return strings.HasPrefix(q.Prefix, around.Prefix) && around.UsedBytes > around.LimitBytes/2
		}
		if q.EvictableBytes > 0 && (storeIsFilling || slices.ContainsFunc(quotas, isFilling)) {
			bytes := q.EvictableBytes
			if !st.limits.covered(q.Prefix) {
				bytes = min(bytes, st.shareLimit()) // the overrides of a child quota can hold more than the share
			}
			caches[1+i], tracked = t.trackCache(st, q.Prefix, bytes), true
		}
	}
	if !tracked {
		t.stop()
		return
	}
	if t.handled == nil {
		t.handled = new([handledSlots]atomic.Uint32)
	}
	t.caches.Store(&caches)
}

// trackCache returns a cache of the given size, with its current round.
func (t *readTracker) trackCache(st *state, prefix string, bytes uint64) trackedCache {
	cache, before := trackedCache{prefix: prefix}, t.current()
	if i := slices.IndexFunc(before, func(c trackedCache) bool { return c.prefix == prefix }); i >= 0 {
		cache.round = before[i].round
	}
	if cache.round.revision == 0 || t.turnoverBytes-cache.round.turnoverBytes > bytes/roundsPerCache {
		cache.round = round{st.revision, t.turnoverBytes}
	}
	for _, q := range st.limits.childQuotas {
		if strings.HasPrefix(prefix, q.Prefix) {
			if t.children == nil {
				t.children = new(childRounds)
			}
			cache.parents, cache.children = append(cache.parents, q.Prefix), t.children
		}
	}
	return cache
}
