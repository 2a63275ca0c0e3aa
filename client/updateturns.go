package client

import (
	"context"
	"hash/maphash"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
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
// The first two rules also apply to a query, which is named by its index and its Equal, and to a list. A new update
// also waits for that turn if it makes exactly the query that has conflicted, because racing the holder would double
// the work. That ends once a holder does not write to what the query covers, or all who only read it would line up.
//
// A cluster lock would be strictly fair, but needs permissions that the caller may not have.
const (
	maxPauseRounds = 4
	yieldRounds    = 2
	yieldTries     = 3
	maxStreak      = 32

	// turnTimeout bounds the wait for one holder of a turn. This prevents a deadlock if the function of that
	// update calls Update itself.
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

	// holders counts the updates that have taken the turn.
	holders atomic.Uint64

	mu sync.Mutex
	// query is the query or list at which new updates wait for the turn while it is taken.
	query string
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
	for key, read := range tx.read {
		if key != tx.record && len(tx.steps(key)) > 0 {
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
type heldTurn struct {
	*updateTurn
	// name is that of the read for which it was taken. wrote is set if the update has written to what that covers.
	name  string
	wrote bool
}

// moveTo waits for the turn of one of the reads that conflicted, unless it already holds one of theirs. It reports
// whether it took a turn.
func (h *heldTurn) moveTo(ctx context.Context, turns *updateTurns, conflicts []namedRead) bool {
	if len(conflicts) == 0 || slices.ContainsFunc(conflicts, func(r namedRead) bool { return turns.of(r.name) == h.updateTurn }) {
		return false
	}
	h.release()
	if !h.take(ctx, turns, conflicts[0].name) {
		return false
	}
	h.setQuery(conflicts[0].query)
	return true
}

// join waits for the turn of a query or list that is known to conflict, unless it holds a turn. It returns the time waited.
func (h *heldTurn) join(ctx context.Context, turns *updateTurns, read namedRead) time.Duration {
	turn, began := turns.of(read.name), time.Now()
	turn.mu.Lock()
	contended := len(turn.taken) > 0 && turn.query == read.query
	turn.mu.Unlock()
	if contended && h.updateTurn == nil {
		h.take(ctx, turns, read.name)
	}
	return time.Since(began)
}

// take waits for a turn, and reports whether it got it. It gives up if one holder keeps the turn for turnTimeout, or
// once it has used half of the context's remaining time.
func (h *heldTurn) take(ctx context.Context, turns *updateTurns, name string) bool {
	turn := turns.of(name)
	ctx, giveUp := context.WithTimeout(ctx, timeLeft(ctx)/2)
	defer giveUp()
	// The wait must not be interrupted to look at the holder, because it would lose its place in the line.
	var watch func(holders uint64)
	watch = func(holders uint64) {
		time.AfterFunc(turnTimeout, func() {
			if now := turn.holders.Load(); now != holders && ctx.Err() == nil {
				watch(now)
			} else {
				giveUp()
			}
		})
	}
	watch(turn.holders.Load())
	select {
	case turn.taken <- struct{}{}:
		turn.holders.Add(1)
		h.updateTurn, h.name = turn, name
		return true
	case <-ctx.Done():
		return false
	}
}

func (t *updateTurn) setQuery(query string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.query = query
}

func (h *heldTurn) release() {
	if h.updateTurn == nil {
		return
	}
	if !h.wrote {
		h.setQuery("")
	}
	<-h.taken
	h.updateTurn = nil
}
