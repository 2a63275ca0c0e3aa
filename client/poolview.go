package client

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"trivet/internal/poolkeys"
)

const releasing = poolkeys.Releasing

// poolRoutes is the view by which Route and PoolTransport route requests. A watch keeps it up to
// date, but it may lag, so only the receiving instance and Trivet can confirm an ownership. It is
// guarded by its user's mutex.
type poolRoutes struct {
	poolkeys.View
	// parts has the partitions' owners, with the state that only this client has.
	parts []routeView
}

// routeView describes a partition's owner. The zero value means unowned.
type routeView struct {
	owner          string
	token          uint64
	releasing      bool
	releasingSince time.Time
	// replaced is closed when this ownership ends. It is created on demand.
	replaced chan struct{}
}

// part returns the owner of a partition.
func (v *poolRoutes) part(i int) routeView {
	if i < len(v.parts) {
		return v.parts[i]
	}
	return routeView{}
}

// notifyChanged wakes the goroutines that wait for a change of ownership. The caller must hold mu.
func (m *PoolMember) notifyChanged() {
	close(m.changed)
	m.changed = make(chan struct{})
}

// followKeys is Watch with Initial and WithResync, but runs until the context ends or the client is closed.
// After an error it yields FrameReset and restarts the watch. If the cluster rejects the API token, it first
// waits for a new token, and stops if the token cannot change.
func (c *Client) followKeys(ctx context.Context, keys KeyRange) iter.Seq[WatchFrame] {
	return func(yield func(WatchFrame) bool) {
		for {
			sentToken := c.credentials.present.Load()
			var failed error
			for f, err := range c.Watch(ctx, keys, Initial(), WithResync()) {
				if failed = err; err == nil && !yield(f) {
					return
				}
			}
			if ctx.Err() != nil || errors.Is(failed, ErrClosed) {
				return
			}
			c.cfg.Logger.Warn("trivet: a pool's watch failed; keeping the last view and retrying", "error", failed)
			if errors.Is(failed, ErrDenied) {
				if !c.credentials.awaitOther(ctx, sentToken) {
					return
				}
			} else if !sleep(ctx, time.Second) {
				return
			}
			if !yield(WatchFrame{Kind: FrameReset}) {
				return
			}
		}
	}
}

// poolChange is an update of a pool's keys.
type poolChange struct {
	revision uint64
	// complete is set if values holds the entire state, so that keys missing from it do not exist.
	complete bool
	// values is indexed by names such as instances/ID. A deleted key has an empty value.
	values map[string][]byte
}

// changes yields the pool's routing state and then its changes, until ctx is done. After a resync,
// it yields the new state all at once, so that users keep their view in the meantime.
func (p *Pool) changes(ctx context.Context) iter.Seq[poolChange] {
	return func(yield func(poolChange) bool) {
		prefix := p.key("")
		next := poolChange{complete: true, values: map[string][]byte{}}
		// The range omits followers/, whose reports would otherwise reach every other follower.
		for f := range p.c.followKeys(ctx, Between(p.key("instances/"), p.key("settings0"))) {
			for _, item := range f.Items {
				next.values[item.Key[len(prefix):]] = item.Value
			}
			for _, e := range f.Events {
				next.values[e.Item.Key[len(prefix):]] = e.Item.Value
			}
			switch f.Kind {
			case FrameReset:
				next = poolChange{complete: true, values: map[string][]byte{}}
			case FrameSynced, FrameChange:
				if next.revision = f.Revision; !yield(next) {
					return
				}
				next = poolChange{values: map[string][]byte{}}
			}
		}
	}
}

// followPool keeps the routes up to date.
func (m *PoolMember) followPool() {
	for change := range m.p.changes(m.life) {
		m.mu.Lock()
		m.routes.apply(change)
		m.notifyChanged()
		m.mu.Unlock()
	}
}

// apply updates the view, and returns the IDs of the instances whose keys have changed.
func (v *poolRoutes) apply(c poolChange) (instances []string) {
	if c.complete {
		deleteIfMissing := func(name string) {
			if _, ok := c.values[name]; !ok {
				c.values[name] = nil
			}
		}
		deleteIfMissing("settings")
		for id := range v.Instances {
			deleteIfMissing("instances/" + id)
		}
		for i := range v.parts {
			deleteIfMissing("partitions/" + strconv.Itoa(i))
		}
	}
	for name, value := range c.values {
		v.update(name, value)
		if id, ok := strings.CutPrefix(name, "instances/"); ok {
			instances = append(instances, id)
		}
	}
	// Sort departed instances, whose address is empty, first: a new instance may take over their address.
	slices.SortFunc(instances, func(a, b string) int { return cmp.Compare(v.Instances[a].Address, v.Instances[b].Address) })
	return instances
}

// update applies the new value of one of the pool's keys. An empty value means deleted.
func (v *poolRoutes) update(name string, value []byte) {
	_, _ = v.Update(name, value) // only the state machine writes these keys
	id, ok := strings.CutPrefix(name, "partitions/")
	if !ok {
		return
	}
	i, err := strconv.Atoi(id)
	if err != nil || i < 0 || i >= maxPartitions {
		return
	}
	for len(v.parts) <= i {
		v.parts = append(v.parts, routeView{})
	}
	p := v.Owners[i]
	now := routeView{owner: p.Owner, token: p.Token, releasing: p.State == releasing}
	if now.releasing {
		now.releasingSince = time.Now()
	}
	if old := v.parts[i]; old.token == now.token {
		now.replaced = old.replaced
	} else if old.replaced != nil {
		close(old.replaced)
	}
	v.parts[i] = now
}

// replaced returns a channel that is closed when the partition is no longer owned with this token.
func (v *poolRoutes) replaced(i int, token uint64) <-chan struct{} {
	if i >= len(v.parts) || v.parts[i].token != token {
		closed := make(chan struct{})
		close(closed)
		return closed
	}
	part := &v.parts[i]
	if part.replaced == nil {
		part.replaced = make(chan struct{})
	}
	return part.replaced
}

// poolOwner is the owner of a partition, as far as this instance knows.
type poolOwner struct {
	address   string // the owner's address; empty if it is unknown or this instance
	leaving   bool
	partition int
	token     uint64
	// mine is set if this instance owns the partition and has not been asked to release it.
	mine bool
}

// ownerOf returns the owner of the key's partition, and a channel that is closed when any owner
// changes.
func (m *PoolMember) ownerOf(key string) (poolOwner, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	i := PartitionOf(key, len(m.parts))
	var o poolOwner
	if i < len(m.routes.parts) {
		view := m.routes.parts[i]
		o.token = view.token
		if view.owner != m.in.ID {
			in := m.routes.Instances[view.owner]
			o.address, o.leaving = in.Address, in.State != poolkeys.Ready
		}
	}
	if part := &m.parts[i]; part.token >= o.token {
		// This instance's own record is at least as recent as the view.
		o = poolOwner{token: part.token, mine: part.own != nil && !part.own.releasing}
	}
	o.partition = i
	return o, m.changed
}
