package client

import (
	"context"
	"hash/maphash"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// Three rules give fair access to updates that contend for a key. A round is the duration of one attempt.
//
//   - Within a client, updates that have conflicted retry one at a time. Retrying together would cost work
//     quadratic in their number.
//   - The pause after a conflict stays within a few rounds. Exponential backoff would favor new updates over
//     those that have waited longest.
//   - The client that wins pauses (yields) before its next read of the key. It learns of its commit first, so
//     it would otherwise start first and win again. Once it has seen another client's commit, it yields after
//     each commit, until no other client has committed during yieldTries consecutive yields. A client that
//     always wins never sees another's commit, so it also yields every maxStreak commits.
//
// The first two rules also apply to a query, which is named by its index and its Equal, and to a list.
//
// A cluster lock would be strictly fair, but needs permissions that the caller may not have.
const (
	maxPauseRounds = 4
	yieldRounds    = 2
	yieldTries     = 3
	maxStreak      = 32

	// turnTimeout bounds the wait for a turn. This prevents a deadlock if the function of the update that holds
	// the turn calls Update itself.
	turnTimeout = time.Second
)

// conflictPause returns how long to wait after an update has conflicted again.
func conflictPause(round time.Duration, conflicts int) time.Duration {
	window := round * time.Duration(min(conflicts+1, maxPauseRounds))
	return rand.N(min(max(window, time.Millisecond), maxRetryPause)) + 1
}

// updateTurns holds a fixed number of turns, each of which lets one conflicting update retry at a time. Keys
// map to turns by hash; a collision only causes extra waiting.
type updateTurns struct {
	seed  maphash.Seed
	turns [64]updateTurn
}

type updateTurn struct {
	// taken is a semaphore of capacity 1, held by the update that has the turn.
	taken chan struct{}

	mu sync.Mutex
	// key and revision identify the last commit. streak counts consecutive commits to the key since the last
	// yield.
	key      string
	revision uint64
	streak   int
	// yields is how many more commits are followed by a yield.
	yields int
	// yieldUntil is when updates may read the key again.
	yieldUntil time.Time
}

func newUpdateTurns() *updateTurns {
	t := &updateTurns{seed: maphash.MakeSeed()}
	for i := range t.turns {
		t.turns[i].taken = make(chan struct{}, 1)
	}
	return t
}

func (t *updateTurns) of(key string) *updateTurn {
	return &t.turns[maphash.String(t.seed, key)%uint64(len(t.turns))]
}

// committed records a successful commit for each key that the Tx both read and wrote.
func (t *updateTurns) committed(tx *Tx, revision uint64, round time.Duration, conflicted bool) {
	for key := range tx.written {
		if read, ok := tx.read[key]; ok && key != tx.record {
			t.of(key).committed(read, revision, round, conflicted)
		}
	}
}

func (t *updateTurn) committed(read Item, revision uint64, round time.Duration, conflicted bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.key != read.Key {
		t.key, t.revision, t.streak, t.yields, t.yieldUntil = read.Key, 0, 0, 0, time.Time{}
	}
	if read.ModRevision > t.revision && (conflicted || !t.yieldUntil.IsZero()) {
		t.yields = yieldTries
	}
	if t.streak++; t.streak == maxStreak || t.yields > 0 {
		t.yields = max(0, t.yields-1)
		t.streak, t.yieldUntil = 0, time.Now().Add(min(yieldRounds*round, maxRetryPause))
	}
	t.revision = revision
}

// yield waits while this client is yielding the key to other clients, and returns the time waited. It uses at
// most a quarter of the context's remaining time.
func (t *updateTurn) yield(ctx context.Context, key string) time.Duration {
	t.mu.Lock()
	until, same := t.yieldUntil, t.key == key
	t.mu.Unlock()
	d := min(time.Until(until), timeLeft(ctx)/4)
	if !same || d <= 0 {
		return 0
	}
	sleep(ctx, d)
	return d
}

// heldTurn is the turn that an update holds. The zero value holds none.
type heldTurn struct{ *updateTurn }

// moveTo waits for the turn of one of the reads that conflicted, unless it already holds one of theirs. It reports
// whether it took a turn, and gives up after turnTimeout or when ctx ends.
func (h *heldTurn) moveTo(ctx context.Context, turns *updateTurns, conflicts []string) bool {
	if len(conflicts) == 0 || slices.ContainsFunc(conflicts, func(key string) bool { return turns.of(key) == h.updateTurn }) {
		return false
	}
	h.release()
	turn, timer := turns.of(conflicts[0]), time.NewTimer(turnTimeout)
	defer timer.Stop()
	select {
	case turn.taken <- struct{}{}:
		h.updateTurn = turn
	case <-timer.C:
	case <-ctx.Done():
	}
	return h.updateTurn != nil
}

func (h *heldTurn) release() {
	if h.updateTurn != nil {
		<-h.taken
		h.updateTurn = nil
	}
}
