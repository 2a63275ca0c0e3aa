package main

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"trivet/client"
)

// owned is the carts of the partitions that this instance owns, in memory. Nobody else writes
// them in that time, so a change of a cart is one write, and a look at it none at all.
type owned struct {
	store *client.Client
	// instance is this instance's ID in the pool.
	instance string

	mu    sync.Mutex
	parts map[int]*part
}

// part is the carts of one ownership: what was in memory under an earlier one is out of date.
type part struct {
	token uint64
	carts map[string]*ownedCart
}

type ownedCart struct {
	mu     sync.Mutex
	loaded bool
	cart   Cart
}

// recentChanges is how many changes of a cart are remembered by their idempotency keys: more
// than are under way at a time.
const recentChanges = 32

func newOwned(store *client.Client) *owned { return &owned{store: store, parts: map[int]*part{}} }

// of returns the cart, locked and as it is.
func (o *owned) of(ctx context.Context, own *client.Ownership, name string) (*ownedCart, error) {
	o.mu.Lock()
	p := o.parts[own.Partition()]
	if p == nil || p.token < own.Token() {
		p = &part{token: own.Token(), carts: map[string]*ownedCart{}}
		o.parts[own.Partition()] = p
	}
	c := p.carts[name]
	if c == nil {
		c = &ownedCart{}
		p.carts[name] = c
	}
	o.mu.Unlock()

	c.mu.Lock()
	if c.loaded {
		return c, nil
	}
	item, err := o.store.Get(ctx, cartPrefix+name)
	c.cart = Cart{}
	if err == nil {
		err = json.Unmarshal(item.Value, &c.cart)
	}
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		c.mu.Unlock()
		return nil, err
	}
	c.loaded = true
	return c, nil
}

// get returns what is in the cart.
func (o *owned) get(ctx context.Context, own *client.Ownership, name string) (Cart, error) {
	c, err := o.of(ctx, own, name)
	if err != nil {
		return Cart{}, err
	}
	defer c.mu.Unlock()
	return c.cart.shown(), nil
}

// change changes a cart. key is the request's idempotency key: a balancer sends a request again
// whose instance died, and the cart says whether that instance had done it.
func (o *owned) change(ctx context.Context, own *client.Ownership, name, key string, change func(*Cart, bool) error) (Cart, error) {
	c, err := o.of(ctx, own, name)
	if err != nil {
		return Cart{}, err
	}
	defer c.mu.Unlock()
	if key != "" && slices.Contains(c.cart.Recent, key) {
		return c.cart.shown(), nil
	}
	next := Cart{Items: maps.Clone(c.cart.Items), Recent: slices.Clone(c.cart.Recent), Writer: o.instance, Token: own.Token()}
	if err := change(&next, true); err != nil {
		return Cart{}, err
	}
	if key != "" {
		next.Recent = append(next.Recent, key)
		next.Recent = next.Recent[max(0, len(next.Recent)-recentChanges):]
	}
	value, err := json.Marshal(next)
	if err != nil {
		return Cart{}, err
	}
	// The guard has the cluster refuse the write of an instance that only believes that it
	// still owns the cart, because it was stopped for a while.
	if _, err := o.store.Put(ctx, cartPrefix+name, value, own.Guard()); err != nil {
		c.loaded = false // what is there now is not known
		return Cart{}, err
	}
	c.cart = next
	return next.shown(), nil
}

// forget has the cart read anew, after something else than change has written it.
func (o *owned) forget(own *client.Ownership, name string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if p := o.parts[own.Partition()]; p != nil {
		delete(p.carts, name)
	}
}

// keep frees the memory of a partition as soon as another instance is to have it, for as long as
// this one is in the pool.
func (o *owned) keep(member *client.PoolMember) {
	for own := range member.Assigned(member.Context()) {
		context.AfterFunc(own.Context(), func() {
			o.mu.Lock()
			if p := o.parts[own.Partition()]; p != nil && p.token <= own.Token() {
				delete(o.parts, own.Partition())
			}
			o.mu.Unlock()
			own.Done()
		})
	}
}

// cartOf is what a request finds its owner by: the name of the cart.
func cartOf(r *http.Request) string {
	path, ok := strings.CutPrefix(r.URL.EscapedPath(), "/carts/")
	if !ok {
		return ""
	}
	name, _, _ := strings.Cut(path, "/")
	name, _ = url.PathUnescape(name) // after the split, because a name may contain a slash
	return name
}
