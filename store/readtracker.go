package store

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"trivet/internal/trivetpb"
	"trivet/store/internal/agetree"
	"trivet/store/internal/keyindex"
)

// readTracker collects the reads that this member should report (lastread.go). None of it is replicated, so its
// rules need no feature level, and a read that it misses can only cost a hit.
//
// A cache is the evictable keys of the innermost prefix quota that covers them, or of none. Its reads are tracked
// while a limit that can evict from it is over half full. Each of its size classes goes through rounds, and a read is
// reported if its key has not been used in the current round. A round ends with the turnover of a part of the
// class's bytes. Reports are therefore proportional to writes, and a cache that is only read reports each key once.
type readTracker struct {
	// caches is sorted by prefix, and immutable. It is nil while no cache is tracked. It changes under the store's
	// lock, at least for reading.
	caches atomic.Pointer[[]trackedCache]
	// turnoverBytes adds up the growth of evictable keys and the evicted bytes. The store's lock guards it.
	turnoverBytes uint64
	wake          chan struct{}

	// mu guards the keys of the next report, and their total length. Readers never wait for it.
	mu       sync.Mutex
	keys     keySet
	keyBytes int
}

// roundsPerClass is the number of rounds in which the turnover reaches the size of a class. In a full cache, each
// written byte counts twice, so a round lasts for an eighth of the class.
const roundsPerClass = 4

type trackedCache struct {
	prefix string // empty for the keys under no quota
	// rounds are zero if the cache is not tracked.
	rounds [sizeClasses]round
}

// round has the revision and the turnover at its start.
type round struct{ revision, turnoverBytes uint64 }

func (t *readTracker) tracking() bool { return t.caches.Load() != nil }

// note records a get of a key's newest version, which may be nil or a tombstone. key is not retained.
func (t *readTracker) note(key string, v *keyindex.Version, lastReads *sortedMap[string, uint64]) {
	if t.tracking() && v.Evictable() {
		t.noteEvictable(key, v, lastReads)
	}
}

func (t *readTracker) noteEvictable(key string, v *keyindex.Version, lastReads *sortedMap[string, uint64]) {
	if !t.isOld(key, v, lastReads) || !t.mu.TryLock() {
		return
	}
	defer t.mu.Unlock()
	if t.keys.Len() == maxReportKeys || t.keyBytes+len(key) > maxReportBytes || t.keys.has(key) {
		return
	}
	t.keys.add(strings.Clone(key))
	t.keyBytes += len(key)
	t.signal()
}

// isOld reports whether an evictable key of a tracked cache has not been used in the current round.
func (t *readTracker) isOld(key string, v *keyindex.Version, lastReads *sortedMap[string, uint64]) bool {
	caches := t.current()
	for i := len(caches) - 1; i >= 0; i-- {
		if cache := &caches[i]; strings.HasPrefix(key, cache.prefix) {
			start := cache.rounds[sizeClass(itemBytes(key, v))].revision
			return v.Mod < start && lastUse(key, v, lastReads) < start
		}
	}
	return false
}

func (t *readTracker) current() []trackedCache {
	if caches := t.caches.Load(); caches != nil {
		return *caches
	}
	return nil
}

// stateChanged asks for a call of NextReadReport, which reconsiders the caches.
func (t *readTracker) stateChanged(st *state) {
	if st.totals.evictables > 0 && st.settings.Level >= levelReads || t.tracking() {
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
	t.keys, t.keyBytes = keySet{}, 0
	t.mu.Unlock()

	var keys [][]byte
	s.mu.rLockNow()
	st := s.state
	t.track(st)
	for _, key := range btreeOf(&noted.m).Keys() { // an earlier report or a write may have made it young since it was noted
		if v := st.table.Find(key).Newest(); v.Evictable() && t.isOld(key, v, st.lastReads.m) {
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
	if st.totals.evictables == 0 || st.settings.Level < levelReads {
		t.caches.Store(nil)
		return
	}
	quota := st.quota(st.totals)
	storeIsFilling := quota != 0 && st.charged(st.totals) > quota/2
	caches, tracked := make([]trackedCache, 1+len(st.quotas)), false
	if shared := st.chargeFor(st.evictables.shared); shared > 0 && (storeIsFilling || shared > st.shareLimit()/2) {
		caches[0].rounds, tracked = t.rounds(st, "", st.quotas.uncovered()), true
	}
	for i, q := range st.quotas {
		caches[1+i].prefix = q.Prefix
		isFilling := func(around PrefixQuota) bool {
			return strings.HasPrefix(q.Prefix, around.Prefix) && around.UsedBytes > around.LimitBytes/2
		}
		if q.EvictableBytes > 0 && (storeIsFilling || slices.ContainsFunc(st.quotas, isFilling)) {
			caches[1+i].rounds, tracked = t.rounds(st, q.Prefix, []agetree.Range{q.keys()}), true
		}
	}
	if tracked {
		t.caches.Store(&caches)
	} else {
		t.caches.Store(nil)
	}
}

// rounds returns the current rounds of a cache.
func (t *readTracker) rounds(st *state, prefix string, ranges []agetree.Range) (rounds [sizeClasses]round) {
	caches := t.current()
	if i := slices.IndexFunc(caches, func(c trackedCache) bool { return c.prefix == prefix }); i >= 0 {
		rounds = caches[i].rounds
	}
	for class, current := range rounds {
		var bytes uint64
		for _, r := range ranges {
			bytes += st.evictables.classes[class].Size(r).Bytes
		}
		if current.revision == 0 || t.turnoverBytes-current.turnoverBytes > bytes/roundsPerClass {
			rounds[class] = round{st.revision, t.turnoverBytes}
		}
	}
	return rounds
}
