package store

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"trivet/internal/trivetpb"
	"trivet/store/internal/agetree"
	"trivet/store/internal/btrees"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/levels"
	"trivet/store/internal/statehash"
)

// readTracker collects the reads that this member should report (limits_lastread.go). None of it is replicated, so its
// rules need no feature level, and a read that it misses can only cost a hit.
//
// A cache is the evictable keys of the innermost prefix quota that covers them, or of none. Its reads are tracked
// while a limit that can evict from it is over half full. Each of its size classes goes through rounds, and a read is
// reported if its key has not been used in the current round. A round ends with the turnover of a part of the
// bytes of the class and the larger ones, whose keys go sooner. Reports therefore follow the writes, and a store that
// is only read reports each key once.
type readTracker struct {
	// caches is sorted by prefix, and immutable. It is nil while no cache is tracked. It changes under the store's
	// lock, at least for reading.
	caches atomic.Pointer[[]trackedCache]
	// turnoverBytes adds up the growth of evictable keys and the evicted bytes. The store's lock guards it.
	turnoverBytes uint64
	wake          chan struct{}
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

// roundsPerClass is the number of rounds in which the turnover reaches the size of a class and the larger ones. In a
// full cache, each written byte counts twice, so a round lasts for an eighth of that size.
const roundsPerClass = 4

type trackedCache struct {
	prefix string // empty for the keys under no quota
	// rounds are zero if the cache is not tracked.
	rounds [sizeClasses]round
}

// round has the revision and the turnover at its start.
type round struct{ revision, turnoverBytes uint64 }

func newReadTracker() readTracker { return readTracker{wake: make(chan struct{}, 1)} }

// stop ends the tracking until NextReadReport reconsiders the caches.
func (t *readTracker) stop() { t.caches.Store(nil) }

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
	start := t.roundStart(key, v)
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
func (t *readTracker) roundStart(key string, v *keyindex.Version) uint64 {
	caches := t.current()
	for i := len(caches) - 1; i >= 0; i-- {
		if cache := &caches[i]; strings.HasPrefix(key, cache.prefix) {
			return cache.rounds[sizeClass(itemBytes(key, v))].revision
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
		if v := st.keys.find(key).Newest(); v.Evictable() && lastUse(key, v, st.limits.lastReads.Map) < t.roundStart(key, v) {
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
	if shared := st.chargeFor(st.limits.evictables.shared); shared > 0 && (storeIsFilling || shared > st.shareLimit()/2) {
		caches[0].rounds, tracked = t.rounds(st, "", quotas.uncovered()), true
	}
	for i, q := range quotas {
		caches[1+i].prefix = q.Prefix
		isFilling := func(around PrefixQuota) bool {
			return strings.HasPrefix(q.Prefix, around.Prefix) && around.UsedBytes > around.LimitBytes/2
		}
		if q.EvictableBytes > 0 && (storeIsFilling || slices.ContainsFunc(quotas, isFilling)) {
			caches[1+i].rounds, tracked = t.rounds(st, q.Prefix, []agetree.Range{q.keys()}), true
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

// rounds returns the current rounds of a cache.
func (t *readTracker) rounds(st *state, prefix string, ranges []agetree.Range) (rounds [sizeClasses]round) {
	caches := t.current()
	if i := slices.IndexFunc(caches, func(c trackedCache) bool { return c.prefix == prefix }); i >= 0 {
		rounds = caches[i].rounds
	}
	var bytes uint64
	for class, current := range slices.Backward(rounds[:]) {
		for _, r := range ranges {
			bytes += st.limits.evictables.classes[class].Size(r).Bytes
		}
		if current.revision == 0 || t.turnoverBytes-current.turnoverBytes > bytes/roundsPerClass {
			rounds[class] = round{st.revision, t.turnoverBytes}
		}
	}
	return rounds
}
