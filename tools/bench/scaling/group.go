package main

import (
	"math/rand/v2"
	"time"
)

// cost is what some work takes of one core: once, and for each put that it is for.
type cost struct{ once, each time.Duration }

func (c cost) of(puts int) time.Duration { return c.once + time.Duration(puts)*c.each }

// costs are those of each step of a put, in the order of docs/design/write-path.md.
type costs struct {
	client   cost // makes a batch of its callers' puts and gives them their answers
	request  cost // the leader reads a batch and answers it
	propose  cost // raft's main goroutine encodes an entry and sends it to the followers
	follow   cost // the same goroutine of a follower takes it
	commit   cost // the leader's counts the answers
	apply    cost // one goroutine of each member changes the state
	sync     cost // a disk writes an entry; no core works meanwhile
	anywhere cost // what the members' runtimes do besides for an entry: wake-ups, collections
	network  time.Duration
	// waitsForDisk says that the leader's main goroutine waits for each sync, as hashicorp/raft's does by itself.
	waitsForDisk bool
}

const (
	// entryPuts is the most puts of a log entry, and entriesAtOnce the most entries that are under way.
	entryPuts     = 1024
	entriesAtOnce = 2
)

const spread, clientBatches = 64, 3

// host is a machine, or a part of one.
type host struct {
	size        int // number of cores
	cores, disk *places
}

// member is a member of one group.
type member struct {
	*host
	main, apply *places // goroutines
}

// group is a Raft group. The first of its members leads.
type group struct {
	clock   *clock
	costs   *costs
	members []*member
	waiting []request
	batches []int // how many puts each entry has that is under way
}

// request is a batch of a client.
type request struct {
	puts     int
	answered func()
}

func newGroup(c *clock, costs *costs, hosts []*host) *group {
	g := &group{clock: c, costs: costs}
	for _, h := range hosts {
		g.members = append(g.members, &member{host: h, main: newPlaces(c, 1), apply: newPlaces(c, 1)})
	}
	return g
}

// put sends a request to the leader.
func (g *group) put(r request) {
	g.clock.after(g.costs.network, func() {
		g.members[0].cores.take(g.costs.request.of(r.puts)/2, func() {
			g.waiting = append(g.waiting, r)
			g.propose()
		})
	})
}

// propose makes an entry of what waits, if there may be another one: at most entriesAtOnce, and none beside a larger one.
func (g *group) propose() {
	waiting, largest := 0, 0
	for _, r := range g.waiting {
		waiting += r.puts
	}
	for _, puts := range g.batches {
		largest = max(largest, puts)
	}
	if waiting == 0 || len(g.batches) == entriesAtOnce || min(waiting, entryPuts) < largest {
		return
	}
	n, puts := 0, 0
	for n < len(g.waiting) && (n == 0 || puts+g.waiting[n].puts <= entryPuts) {
		puts += g.waiting[n].puts
		n++
	}
	requests := g.waiting[:n:n]
	g.waiting = g.waiting[n:]
	g.batches = append(g.batches, puts)
	g.replicate(puts, func() {
		for i, p := range g.batches {
			if p == puts {
				g.batches = append(g.batches[:i], g.batches[i+1:]...)
				break
			}
		}
		for _, r := range requests {
			g.members[0].cores.take(g.costs.request.of(r.puts)/2, func() { g.clock.after(g.costs.network, r.answered) })
		}
		g.propose()
	})
}

// replicate has a majority write an entry and the leader apply it, and calls applied then.
func (g *group) replicate(puts int, applied func()) {
	leader := g.members[0]
	stored := 0
	hasStored := func() {
		if stored++; stored != len(g.members)/2+1 {
			return
		}
		leader.do(leader.main, g.costs.commit.of(puts), func() {
			for _, m := range g.members[1:] {
				m.do(m.apply, g.costs.apply.of(puts), func() {})
			}
			leader.do(leader.apply, g.costs.apply.of(puts), applied)
		})
	}
	leader.main.enter(func(leave func()) {
		leader.cores.take(g.costs.propose.of(puts), func() {
			for _, m := range g.members[1:] {
				g.clock.after(g.costs.network, func() {
					m.main.enter(func(leave func()) {
						m.cores.take(g.costs.follow.of(puts), func() {
							g.sync(m, puts, leave, func() { g.clock.after(g.costs.network, hasStored) })
						})
					})
				})
			}
			g.sync(leader, puts, leave, hasStored)
		})
	})
	for _, m := range g.members {
		m.cores.take(g.costs.anywhere.of(puts), func() {})
	}
}

// do has one of the member's goroutines work for some time.
func (m *member) do(goroutine *places, d time.Duration, then func()) {
	goroutine.enter(func(leave func()) {
		m.cores.take(d, func() {
			leave()
			then()
		})
	})
}

// sync has a member's disk write an entry. The leader's main goroutine leaves its place at once. A follower's stands for its connection as
// well, over which the next entry comes only after the answer.
func (g *group) sync(m *member, puts int, leave, written func()) {
	goesOn := m == g.members[0] && !g.costs.waitsForDisk
	if goesOn {
		leave()
	}
	m.disk.take(g.costs.sync.of(puts), func() {
		if !goesOn {
			leave()
		}
		written()
	})
}

// client is a process whose callers put one key after the other. For each group it has one batch under way, and another for
// each spread that wait, as the Go client does (client/batcher.go).
type client struct {
	host    *host
	costs   *costs
	groups  []*group
	random  *rand.Rand
	waiting []int // callers, by group
	batches []int // under way, by group
	done    int   // puts
}

// start has callers begin.
func (c *client) start(callers int) {
	c.waiting, c.batches = make([]int, len(c.groups)), make([]int, len(c.groups))
	c.next(callers)
}

// next has callers put a key each, of any group.
func (c *client) next(callers int) {
	for range callers {
		c.waiting[c.random.IntN(len(c.groups))]++
	}
	for i := range c.groups {
		c.send(i)
	}
}

func (c *client) send(i int) {
	puts := c.waiting[i]
	if puts == 0 || c.batches[i] > 0 && (puts < spread || c.batches[i] == clientBatches) {
		return
	}
	c.waiting[i] = 0
	c.batches[i]++
	c.groups[i].put(request{puts: puts, answered: func() {
		c.host.cores.take(c.costs.client.once, func() {
			// The callers run wherever there is a core.
			left := c.host.size
			for range c.host.size {
				c.host.cores.take(time.Duration(puts)*c.costs.client.each/time.Duration(c.host.size), func() {
					if left--; left > 0 {
						return
					}
					c.done += puts
					c.batches[i]--
					c.next(puts)
				})
			}
		})
	}})
}
