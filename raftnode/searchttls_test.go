package raftnode

import (
	"context"
	"fmt"
	"slices"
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

// noteClocks records the moments in which the cluster promises less of a TTL.
func (r *search) noteClocks(id string, entry *trivetpb.Entry) {
	if entry.GetLatestUnixMs() == 0 && slices.ContainsFunc(entry.GetCommands(), func(c *trivetpb.Command) bool { return c.GetOp() != nil }) {
		r.lastTimeless.Store(time.Now().UnixNano())
	}
	if r.wrongClock.Load() == nil || r.maxSkew() == 0 {
		return
	}
	if n := r.node(id); n != nil && len(raftconf.Voters(n.configuration())) == 1 {
		r.lastSoleVoter.Store(time.Now().UnixNano())
	}
}

// touchKeys writes keys with a real-time TTL, and touches each until it has expired. A key must exist for its TTL
// from when its last write or touch was sent. No touch may find it once its TTL has passed since the last one was
// acknowledged, except for what a wrong clock and the delay of a reading add.
func (r *search) touchKeys(ctx context.Context, client int) {
	rnd, ttl := newRandom(int64(r.seed+client)), r.scaled(time.Second)
	for ctx.Err() == nil {
		key, via := fmt.Appendf(nil, "ttl/%d/%d", client, time.Now().UnixNano()), r.balanced(rnd)
		time.Sleep(ttl / 50) // virtual
		if via == nil || via.store.Level() < store.LevelRealTime {
			continue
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
		case <-time.After(ttl * oneOf[time.Duration](rnd, 2, 5, 9, 15) / 10): // virtual
		case <-ctx.Done():
			return
		}
		sent := time.Now()
		p := r.callAnyone(rnd, wrapIn(new(trivetpb.Command), wrapIn(new(trivetpb.Op), &trivetpb.TouchOp{Key: key}))).Problem
		switch {
		case p == nil:
			late := sent.Sub(acknowledged) - ttl
			if late > r.timing.RPC+2*r.maxSkew() && !unsure && r.lastTimeless.Load() < started.UnixNano() {
				r.violation("%s outlived its TTL by at least %v", key, late)
			}
			started, acknowledged = sent, time.Now()
		case p.Code == trivetpb.Code_KEY_NOT_FOUND:
			if early := time.Until(started.Add(ttl)); early > 0 && r.lastSoleVoter.Load() < started.UnixNano() {
				r.violation("%s expired at least %v early", key, early)
			}
			return
		default:
			unsure = unsure || p.Unknown
		}
	}
}
