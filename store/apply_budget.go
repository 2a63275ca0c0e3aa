package store

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/levels"
)

// maxWalkedKeys is the maximum number of keys that one command may visit, which bounds how long it
// blocks other requests. A key counts once per range that contains it, and so do keys deleted after
// the compact revision. The limit is part of the state machine and must never change.
const maxWalkedKeys = 1_000_000

// From levels.Bounded until levels.Work, an entry is bounded as a whole too. Once its commands have visited
// entryWalk keys, each further command may visit only minWalk. One that needs more fails with OVERLOADED, and
// its retry lands in another entry. These constants are part of the state machine.
const (
	entryWalk = 2 * maxWalkedKeys
	minWalk   = 4096
)

// budget limits the work and the result size of one command or read.
type budget struct {
	// spent is the size of the result so far. The limit keeps a txn with many ranges, or a delete with prev,
	// from producing a result too large to send.
	spent uint64
	// walked counts the visited keys, and maxWalked limits them; 0 means no limit.
	walked, maxWalked uint64
	// stale counts the compacted tombstones that were skipped without charge, until sweepPassed resets it; see
	// reading.charge. It is unrelated to stale documents.
	stale uint64
	// work is the total work so far, including walked. light is set if the command must be deferred once work
	// exceeds lightWork, and deferred is set when it does.
	work            uint64
	light, deferred bool
	// metered is set from levels.Meter on, where all kinds of work are charged.
	metered bool
	// proceed, unless nil, is called by a read after each stepWork. stepped is the work at the last call, and
	// abandoned is set once it has returned false.
	proceed   func() bool
	stepped   uint64
	abandoned bool
}

const stepWork = 1 << 13

// newBudget returns the budget of a command. walked and work are those of the earlier commands of its
// entry.
func newBudget(level, walked, work uint64) budget {
	switch {
	case level < levels.Bounded:
		return budget{}
	case level >= levels.Work:
		return budget{maxWalked: maxWalkedKeys, light: work >= EntryWork, metered: level >= levels.Meter}
	}
	return budget{maxWalked: min(maxWalkedKeys, max(entryWalk-min(walked, entryWalk), minWalk))}
}

// newBudget returns the budget of one call to Do. A read blocks nobody, so it may visit every key once, in
// addition to a command's allowance.
func (v *View) newBudget() budget {
	b := newBudget(v.stats.Settings.Level, 0, 0)
	if b.maxWalked > 0 {
		b.maxWalked += uint64(v.tree.Len() + v.newer.n)
	}
	return b
}

// walk charges for visited keys, and reports whether the budget still allows more. A nil budget has no limit.
func (b *budget) walk(keys uint64) bool {
	if b == nil {
		return true
	}
	b.walked += keys
	b.work += keys
	if b.proceed != nil {
		if b.work-b.stepped >= stepWork && !b.abandoned {
			b.stepped, b.abandoned = b.work, !b.proceed()
		}
		if b.abandoned {
			return false
		}
	}
	b.deferred = b.light && b.work > lightWork
	return !b.deferred && (b.maxWalked == 0 || b.walked <= b.maxWalked)
}

// checkExhausted returns a problem if the budget is exhausted.
func (b *budget) checkExhausted() *trivetpb.Problem {
	if b.walk(0) {
		return nil
	}
	if b.abandoned {
		return trivetpb.Problemf(trivetpb.Code_TIMEOUT, "the read did not finish in time: use a longer timeout")
	}
	if b.deferred {
		return trivetpb.NewDeferral()
	}
	if b.maxWalked < maxWalkedKeys {
		return trivetpb.Problemf(trivetpb.Code_OVERLOADED, "other requests are reading large ranges or documents: retry")
	}
	p := trivetpb.Problemf(trivetpb.Code_TOO_LARGE,
		"the request visits more than %d keys, counting recently deleted keys and every 16 bytes of parsed JSON: use smaller ranges or documents, or split the request", maxWalkedKeys)
	p.Limit = maxWalkedKeys
	return p
}

// resultItemBytes is an upper bound on an item's encoded metadata and framing.
const resultItemBytes = 64

func (b *budget) item(key string, v *keyindex.Version) *trivetpb.Problem {
	return b.spend(key, uint64(v.ValueLen()))
}

func (b *budget) spend(key string, valueBytes uint64) *trivetpb.Problem {
	b.spent += uint64(len(key)) + valueBytes + resultItemBytes
	if b.spent <= MaxResultBytes {
		return nil
	}
	p := trivetpb.Problemf(trivetpb.Code_TOO_LARGE, "the answer is larger than %d bytes", MaxResultBytes)
	p.Limit = MaxResultBytes
	return p
}
