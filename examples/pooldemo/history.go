package main

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"trivet/client"
)

// history reads all that becomes of a pool, and of the carts that its instances write, revision
// by revision, and checks it:
//
//   - only an instance that is in the pool owns a partition, and a new ownership's token is greater
//     than all before it;
//   - a partition passes to another instance only after its owner was asked for it, or is gone;
//   - each cart was written by the instance that owned it at that revision, with its token.
type history struct {
	mu      sync.Mutex
	changed chan struct{} // closed when something has

	instances  map[string]string // states by id
	partitions []ownership
	// newest is the greatest token of the revisions before this one.
	newest, revision uint64
	broken           []string

	// moves counts the partitions that went from one instance to another. way is how many still have
	// to until the pool is even, and least is by how much the instances that came and went have made
	// that longer: the least that had to move.
	writes, moves, way, least int
	// balanced is who owned what when the pool was balanced last, among so many instances.
	balanced []string
	among    int
	// dead are the instances that own partitions and can do nothing for them.
	dead map[string]loss
	// longest is the longest time that a partition had nobody who could do anything for it.
	longest [3]time.Duration
}

// cause is why a partition has no owner for a moment.
type cause int

const (
	handedOver cause = iota
	killed
	hung
)

type loss struct {
	at    time.Time
	cause cause
}

type ownership struct {
	Owner string `json:"owner"`
	Token uint64 `json:"token"`
	State string `json:"state"`
	// last is who owned it last, and since when it has no owner.
	last  string
	since time.Time
}

func newHistory(partitions int) *history {
	return &history{changed: make(chan struct{}), instances: map[string]string{}, dead: map[string]loss{}, partitions: make([]ownership, partitions)}
}

// lost notes that an instance is about to die, or to hang.
func (h *history) lost(id string, c cause) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dead[id] = loss{time.Now(), c}
}

// follow reads the history from now on until ctx ends. It calls ready once nothing is missed any
// more.
func (h *history) follow(ctx context.Context, c *client.Client, ready func()) error {
	// One watch has both in the order of their revisions: what lies between them is passed by.
	for f, err := range c.Watch(ctx, client.Between("carts/", "pools/"+poolName+"0"), client.Initial()) {
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return fmt.Errorf("the history cannot be read: %w", err)
		}
		switch f.Kind {
		case client.FrameSynced:
			ready()
		case client.FrameChange:
			h.apply(f.Revision, f.Events, time.Now())
		}
	}
	return nil
}

// apply takes a revision in.
func (h *history) apply(revision uint64, events []client.Event, at time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	fail := func(format string, args ...any) {
		h.broken = append(h.broken, fmt.Sprintf("revision %d: ", revision)+fmt.Sprintf(format, args...))
	}
	h.revision = revision
	pool := false
	before := h.owners()
	for _, e := range events { // who is in the pool comes before what they own
		if id, ok := strings.CutPrefix(e.Item.Key, "pools/"+poolName+"/instances/"); ok {
			pool = true
			if e.Type == client.EventDelete {
				delete(h.instances, id)
				continue
			}
			var in struct{ State string }
			if err := json.Unmarshal(e.Item.Value, &in); err != nil {
				fail("%s: %v", e.Item.Key, err)
			}
			if h.instances[id] == "" {
				delete(h.dead, id) // it is back
			}
			h.instances[id] = in.State
		}
	}
	if pool {
		h.least += leastMoves(before, h.instances) - h.way
	}
	for _, e := range events {
		if text, ok := strings.CutPrefix(e.Item.Key, "pools/"+poolName+"/partitions/"); ok {
			pool = true
			n, err := strconv.Atoi(text)
			if err != nil || n < 0 || n >= len(h.partitions) {
				fail("there is a partition %s", text)
				continue
			}
			h.own(n, e, at, fail)
		} else if cart, ok := strings.CutPrefix(e.Item.Key, "carts/"); ok && e.Type == client.EventPut {
			h.wrote(cart, e.Item.Value, fail)
		}
	}
	for _, p := range h.partitions {
		h.newest = max(h.newest, p.Token)
	}
	if pool {
		h.way = leastMoves(h.owners(), h.instances)
		h.balance()
	}
	close(h.changed)
	h.changed = make(chan struct{})
}

// own takes in what has become of a partition.
func (h *history) own(n int, e client.Event, at time.Time, fail func(string, ...any)) {
	p := &h.partitions[n]
	old := *p
	if e.Type == client.EventDelete {
		if old.State == "owned" && h.instances[old.Owner] != "" {
			fail("partition %d was taken from %s, which was not asked for it", n, old.Owner)
		}
		*p = ownership{last: old.Owner, since: at}
		return
	}
	*p = ownership{last: old.last}
	if err := json.Unmarshal(e.Item.Value, p); err != nil {
		fail("%s: %v", e.Item.Key, err)
	}
	switch {
	case p.Token == old.Token && p.Owner == old.Owner:
		return // it was asked for
	case p.Token <= h.newest:
		fail("partition %d is owned with token %d, after %d was given", n, p.Token, h.newest)
	case h.instances[p.Owner] == "":
		fail("partition %d is owned by %s, which is not in the pool", n, p.Owner)
	case old.State == "owned" && h.instances[old.Owner] != "":
		fail("partition %d went from %s to %s, and was not asked for", n, old.Owner, p.Owner)
	}
	if old.Owner != "" {
		p.last = old.Owner
	}
	if l, dead := h.dead[p.last]; dead {
		h.longest[l.cause] = max(h.longest[l.cause], at.Sub(l.at))
	} else if !old.since.IsZero() {
		h.longest[handedOver] = max(h.longest[handedOver], at.Sub(old.since))
	}
	if p.last != "" && p.last != p.Owner {
		h.moves++
	}
}

// wrote takes in that a cart was written: by whom, is in it.
func (h *history) wrote(cart string, value []byte, fail func(string, ...any)) {
	var by struct {
		Writer string
		Token  uint64
	}
	if err := json.Unmarshal(value, &by); err != nil || by.Token == 0 {
		fail("the cart %s does not say by whom it was written", cart)
		return
	}
	h.writes++
	n := client.PartitionOf(cart, len(h.partitions))
	if p := h.partitions[n]; p.Token != by.Token {
		fail("the cart %s was written with token %d, and partition %d is owned with token %d", cart, by.Token, n, p.Token)
	} else if p.Owner != by.Writer {
		fail("the cart %s was written by %q, with the token of %s", cart, by.Writer, p.Owner)
	}
}

// balance sees whether the pool is balanced, with other instances than the last time: then it is
// known how many partitions had to move since.
func (h *history) balance() {
	if len(h.instances) == 0 {
		return
	}
	owners := make([]string, len(h.partitions))
	has := map[string]int{}
	for i, p := range h.partitions {
		if p.Owner == "" || p.State != "owned" {
			return
		}
		owners[i] = p.Owner
		has[p.Owner]++
	}
	quota := len(h.partitions) / len(h.instances)
	for id, state := range h.instances {
		if state != "ready" || has[id] < quota || has[id] > quota+1 {
			return
		}
	}
	h.balanced, h.among = owners, len(h.instances)
}

// owners is who owns each partition, or did last; empty for nobody.
func (h *history) owners() []string {
	owners := make([]string, len(h.partitions))
	for i, p := range h.partitions {
		if owners[i] = p.Owner; p.Owner == "" {
			owners[i] = p.last
		}
	}
	return owners
}

// leastMoves is how many partitions have to move from their owners at least until each of the
// instances that are ready has its part. One left over goes to one that had more than its part, if
// there is any. What nobody has had does not move.
func leastMoves(owners []string, instances map[string]string) int {
	had := map[string]int{}
	for _, o := range owners {
		had[o]++
	}
	ready := 0
	for _, state := range instances {
		if state == "ready" {
			ready++
		}
	}
	if ready == 0 {
		return 0 // there is nobody to move to
	}
	quota, over := len(owners)/ready, len(owners)%ready
	stay := had[""]
	for id, state := range instances {
		if state != "ready" {
			continue
		}
		stay += min(had[id], quota)
		if had[id] > quota && over > 0 {
			over--
			stay++
		}
	}
	return len(owners) - stay
}

// await waits until the pool is balanced among so many instances.
func (h *history) await(ctx context.Context, instances int) error {
	return h.until(ctx, fmt.Sprintf("the pool to have %d instances, and be balanced", instances), func() bool {
		if len(h.instances) != instances || h.among != instances {
			return false
		}
		for i, p := range h.partitions {
			if p.State != "owned" || p.Owner != h.balanced[i] {
				return false
			}
		}
		return true
	})
}

// reach waits until the revision was read.
func (h *history) reach(ctx context.Context, revision uint64) error {
	return h.until(ctx, "the whole history", func() bool { return h.revision >= revision })
}

func (h *history) until(ctx context.Context, what string, there func() bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, time.Minute, fmt.Errorf("a minute was too short for %s", what))
	defer cancel()
	for {
		h.mu.Lock()
		changed, done := h.changed, there()
		h.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
