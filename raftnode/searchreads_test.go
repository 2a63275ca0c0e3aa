package raftnode

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"
)

// counterClients increment and read one counter, and check each response as it arrives. They use any member, ready or not.
type counterClients struct {
	*search

	seenMu sync.Mutex
	// seen has each new maximum that a response has shown, oldest first.
	seen []sighting
}

type sighting struct {
	at       time.Time
	value    int64
	revision uint64
}

func (c *counterClients) record(value int64, revision uint64) {
	c.seenMu.Lock()
	defer c.seenMu.Unlock()
	if value > c.seen[len(c.seen)-1].value {
		c.seen = append(c.seen, sighting{time.Now(), value, revision})
	}
}

func (c *counterClients) latest() sighting {
	c.seenMu.Lock()
	defer c.seenMu.Unlock()
	return c.seen[len(c.seen)-1]
}

// before returns the highest value that was seen before t.
func (c *counterClients) before(t time.Time) int64 {
	c.seenMu.Lock()
	defer c.seenMu.Unlock()
	i, _ := slices.BinarySearchFunc(c.seen, t, func(s sighting, t time.Time) int { return s.at.Compare(t) })
	return c.seen[max(i, 1)-1].value
}

// useCounter runs until ctx is done. Each increment is read at once. Most seeds also read independently of the
// increments, and so while those are in flight or stuck. The others do not, because reads spread the commit index.
func (r *search) useCounter(ctx context.Context) {
	c, rnd := &counterClients{search: r, seen: []sighting{{}}}, newRandom(int64(r.seed))
	var calls sync.WaitGroup
	defer calls.Wait()
	every := func(longestPause time.Duration, call func(up []*Node)) {
		for ; ctx.Err() == nil; time.Sleep(time.Duration(rnd.Intn(int(longestPause)))) { // virtual
			if up := r.up(); len(up) > 0 {
				calls.Go(func() { call(up) })
			}
		}
	}
	anyConsistency := func() Consistency { return oneOf(rnd, Linearizable, Linearizable, Bounded, Session, Stale) }
	if rnd.Intn(4) > 0 {
		calls.Go(func() {
			every(r.scaled(150*time.Millisecond), func(up []*Node) {
				c.read(oneOf(rnd, up...), anyConsistency())
				c.read(oneOf(rnd, up...), anyConsistency())
			})
		})
	}
	every(r.writePause, func(up []*Node) {
		via := oneOf(rnd, up...)
		c.increment(via)
		r.signal(event{acknowledged, via.ID()})
		c.read(oneOf(rnd, up...), oneOf(rnd, Linearizable, anyConsistency()))
	})
}

func (c *counterClients) increment(via *Node) {
	least := c.latest().value + 1
	result := c.add(via)
	if result == nil {
		return
	}
	if sum := result.GetAdd().GetValue(); sum < least {
		c.violation("an increment at %s returned %v, but the counter had reached %d", via.ID(), result, least-1)
	}
	c.record(result.GetAdd().GetValue(), result.Revision)
}

// read fails the test if the counter is older than the consistency allows, or than the member claims.
func (c *counterClients) read(n *Node, consistency Consistency) {
	o, known := ReadOptions{Consistency: consistency}, c.latest()
	var least int64
	switch consistency {
	case Linearizable:
		least = known.value
	case Bounded:
		o.MaxStaleness = c.scaled(100 * time.Millisecond)
		least = c.before(time.Now().Add(-o.MaxStaleness))
	case Session:
		least, o.MinRevision = known.value, known.revision
	}
	ctx, cancel := within(c.scaled(time.Second))
	defer cancel()
	proof, err := n.AwaitRead(ctx, o)
	if err != nil {
		return
	}
	view, err := n.store.View(0)
	if err != nil {
		return
	}
	defer view.Close()
	item, _ := view.Get([]byte("counter"))
	got, _ := strconv.ParseInt(string(item.Value), 10, 64) // 0 if the key is missing
	if proof.Proven {
		least = max(least, c.before(proof.AsOf))
	}
	if got < least {
		c.violation("a %v read at %s returned %d, but the counter had reached %d", consistency, n.ID(), got, least)
	}
	c.record(got, view.Revision())
}
