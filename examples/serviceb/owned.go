package main

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"trivet/client"
)

// owned caches the carts of the partitions that this instance owns. No other instance writes them during that time, so
// a read needs no request to the cluster.
type owned struct {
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

func newOwned() *owned { return &owned{parts: map[int]*part{}} }

// get returns a cart, and calls load unless it is cached.
func (o *owned) get(own *client.Ownership, name string, load func() (Cart, error)) (Cart, error) {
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
	defer c.mu.Unlock()
	var err error
	if !c.loaded {
		c.cart, err = load()
		c.loaded = err == nil
	}
	return c.cart, err
}

// forget removes a cart from the cache. Call it after each attempt to change the cart, before the response.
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
