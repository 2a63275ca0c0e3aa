package raftnode

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/raftconf"
	"trivet/store"
)

// wrongClock is a machine whose wall clock is off.
type wrongClock struct {
	id   string
	skew time.Duration
}

// skewOf returns how far a machine's wall clock is ahead. If w is nil, all clocks are right.
func (w *wrongClock) skewOf(id string) time.Duration {
	if w != nil && w.id == id {
		return w.skew
	}
	return 0
}

// misadjustClock sets one machine's clock ahead, back and right again, until ctx is done.
func (r *search) misadjustClock(ctx context.Context) {
	defer r.wrongClock.Store(nil)
	rnd, id := newRandom(int64(r.seed)), r.ids[r.seed/3%r.voters]
	for ; ctx.Err() == nil; time.Sleep(r.scaled(time.Duration(rnd.Intn(int(time.Second))))) { // virtual
		r.wrongClock.Store(&wrongClock{id, oneOf[time.Duration](rnd, -1, 0, 1) * r.maxSkew()})
	}
}

// maxSkew is 0 in some seeds, because a wrong clock may delay expiry.
func (p plan) maxSkew() time.Duration { return []time.Duration{0, time.Hour, time.Hour}[p.seed%3] }

// timeBounds has the Unix times of the entries, in the order in which any member first applied them.
type timeBounds struct {
	mu      sync.Mutex
	index   uint64
	entries []timeBound
	// soleVoter is when a sole voter last applied an entry. It has no second opinion of the time.
	soleVoter time.Time
}

type timeBound struct {
	applied time.Time
	known   bool
	// width is the distance between the entry's two times, which bounds the error of each.
	width time.Duration
}

func (r *search) noteTimeBounds(id string, index uint64, entry *trivetpb.Entry) {
	b := r.timeBounds.Load()
	if b == nil {
		return
	}
	n := r.node(id)
	sole := n != nil && len(raftconf.Voters(n.configuration())) == 1
	b.mu.Lock()
	defer b.mu.Unlock()
	if sole {
		b.soleVoter = time.Now()
	}
	if index > b.index && len(entry.GetCommands()) > 0 {
		bound := timeBound{applied: time.Now(), known: entry.UnixMs != 0 && entry.LatestUnixMs != 0}
		if bound.known {
			bound.width = time.Duration(entry.LatestUnixMs-entry.UnixMs) * time.Millisecond
		}
		b.index, b.entries = index, append(b.entries, bound)
	}
}

// tolerance returns how early and how late a TTL may end by now, if it started between sent and acknowledged.
func (b *timeBounds) tolerance(sent, acknowledged time.Time, skew time.Duration) (early, late time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.soleVoter.Before(sent) {
		early = 2 * skew
	}
	for _, e := range slices.Backward(b.entries) {
		if e.applied.Before(sent) {
			break
		}
		if !e.known && !e.applied.After(acknowledged) {
			return early, math.MaxInt64 // its deadline may have been provisional
		}
		late = max(late, 2*e.width)
	}
	return early, late + early + 2*time.Millisecond
}

// useTTLs runs clients of TTLs while one clock is wrong, until ctx is done.
func (r *search) useTTLs(ctx context.Context) {
	r.timeBounds.Store(new(timeBounds))
	defer r.timeBounds.Store(nil)
	var clients sync.WaitGroup
	defer clients.Wait()
	for client := range 3 {
		clients.Go(func() { r.touchKeys(ctx, client) })
	}
	if r.seed%2 == 1 {
		clients.Go(func() { r.useTokens(ctx) })
	}
	r.misadjustClock(ctx)
}

// touchKeys writes keys with a real-time TTL, and touches each until it has expired. A key must exist for its TTL
// from when its last write or touch was sent. No touch may find it once its TTL has passed since the last one was
// acknowledged, except for the uncertainty of the entries' times.
func (r *search) touchKeys(ctx context.Context, client int) {
	rnd := newRandom(int64(r.seed + client))
	for ctx.Err() == nil {
		ttl := r.scaled(time.Second)
		key, via := fmt.Appendf(nil, "ttl/%d/%d", client, time.Now().UnixNano()), r.balanced(rnd)
		time.Sleep(ttl / 50) // virtual
		if via == nil || via.store.Level() < store.MinLevel {
			continue
		}
		if client == 0 && via.store.Level() > store.MinLevel {
			ttl /= 5
		}
		put := wrapIn(new(trivetpb.Command), wrapIn(new(trivetpb.Op), &trivetpb.PutOp{Key: key, TtlMs: uint64(ttl.Milliseconds())}))
		put.RealTime = true
		if sent := time.Now(); r.call(via, put).Problem == nil {
			r.touchUntilExpired(ctx, rnd, key, ttl, sent)
		}
	}
}

func (r *search) touchUntilExpired(ctx context.Context, rnd *random, key []byte, ttl time.Duration, started time.Time) {
	// unsure is set once a touch has had an unknown outcome, so that it may restart the TTL at any time.
	acknowledged, unsure := time.Now(), false
	for {
		select {
		case <-time.After(ttl * oneOf[time.Duration](rnd, 2, 5, 9, 11, 11) / 10): // virtual
		case <-ctx.Done():
			return
		}
		sent := time.Now()
		p := r.callAnyone(rnd, wrapIn(new(trivetpb.Command), wrapIn(new(trivetpb.Op), &trivetpb.TouchOp{Key: key}))).Problem
		mayBeEarly, mayBeLate := r.timeBounds.Load().tolerance(started, acknowledged, r.maxSkew())
		switch {
		case p == nil:
			if late := sent.Sub(acknowledged) - ttl; late > mayBeLate && !unsure {
				r.violation("%s outlived its TTL by at least %v", key, late)
			}
			started, acknowledged = sent, time.Now()
		case p.Code == trivetpb.Code_KEY_NOT_FOUND:
			if early := time.Until(started.Add(ttl)); early > mayBeEarly {
				r.violation("%s expired at least %v early", key, early)
			}
			return
		default:
			unsure = unsure || p.Unknown
		}
	}
}

// useTokens creates API tokens with a TTL, and writes with each until it has expired. The bounds are those of touchKeys,
// except that an entry without a known time accepts any token.
func (r *search) useTokens(ctx context.Context) {
	rnd, ttl := newRandom(int64(r.seed)), r.scaled(time.Second)
	for ; ctx.Err() == nil; time.Sleep(ttl / 10) { // virtual
		via, hash := r.balanced(rnd), sha256.Sum256([]byte(rnd.noise(8)))
		if via == nil || via.store.Level() == store.MinLevel {
			continue
		}
		create := &trivetpb.TokenCreate{Token: &trivetpb.APIToken{Name: "short", Hash: hash[:], Admin: true}, TtlMs: uint64(ttl.Milliseconds())}
		started := time.Now()
		id := r.call(via, wrapIn(new(trivetpb.Command), create)).GetToken().GetToken().GetId()
		for acknowledged := time.Now(); id != 0 && ctx.Err() == nil; time.Sleep(ttl * oneOf[time.Duration](rnd, 1, 4, 11) / 10) { // virtual
			write, sent := put("by token", ""), time.Now()
			write.Token = id
			p := r.callAnyone(rnd, write).Problem
			mayBeEarly, mayBeLate := r.timeBounds.Load().tolerance(started, time.Now(), r.maxSkew())
			if late := sent.Sub(acknowledged) - ttl; p == nil && late > mayBeLate {
				r.violation("token %d outlived its TTL by at least %v", id, late)
			}
			if p.GetCode() == trivetpb.Code_UNAUTHENTICATED {
				if early := time.Until(started.Add(ttl)); early > mayBeEarly {
					r.violation("token %d expired at least %v early", id, early)
				}
				break
			}
		}
	}
}
