package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"

	"trivet/bench/internal/load"
	"trivet/bench/internal/shop"
	"trivet/bench/internal/systems"
)

// A workload loads its data, opens the clients and sets p.next.
type workload func(ctx context.Context, p *pool, clients int) error

const keys, valueBytes, shopOrders = 10_000, 256, 10_000

func uniformKeys() int { return rand.IntN(keys) }

// zipfWeights holds cumulative weights with YCSB's exponent of 0.99, which rand.Zipf does not support.
var zipfWeights = sync.OnceValue(func() (weights []float64) {
	sum := 0.0
	for rank := range keys {
		sum += math.Pow(float64(rank+1), -0.99)
		weights = append(weights, sum)
	}
	return weights
})

func zipfKeys() int {
	weights := zipfWeights()
	key, _ := slices.BinarySearch(weights, rand.Float64()*weights[keys-1])
	return key
}

// keyValue is a mix of gets and the given share of puts.
func keyValue(puts float64, randomKey func() int) workload {
	return func(ctx context.Context, p *pool, n int) error {
		if err := p.cluster.Load(ctx, keys, valueBytes); err != nil {
			return err
		}
		clients, err := p.openClients(ctx, n)
		if err != nil {
			return err
		}
		write := load.Request{Write: true, Do: func(ctx context.Context) error { return put(ctx, clients[rand.IntN(n)], randomKey()) }}
		read := load.Request{Do: func(ctx context.Context) error { return get(ctx, clients[rand.IntN(n)], randomKey()) }}
		p.next = func() load.Request {
			if rand.Float64() < puts {
				return write
			}
			return read
		}
		return nil
	}
}

// flood is puts over enough connections that the backlog reaches the servers.
func flood(ctx context.Context, p *pool, n int) error {
	p.options.Connections = 256
	return keyValue(1, uniformKeys)(ctx, p, n)
}

func (p *pool) openClients(ctx context.Context, n int) (clients []systems.Client, _ error) {
	for o := p.options; o.Instance < n; o.Instance++ {
		c, err := p.cluster.Open(ctx, o)
		if err != nil {
			return nil, err
		}
		p.onClose(c.Close)
		clients = append(clients, c)
		// Connections and sessions are opened on first use.
		if err := errors.Join(put(ctx, c, 0), get(ctx, c, 0)); err != nil {
			return nil, err
		}
	}
	return clients, nil
}

func put(ctx context.Context, c systems.Client, key int) error {
	return c.Put(ctx, load.Key(key), load.Value(valueBytes))
}

func get(ctx context.Context, c systems.Client, key int) error {
	value, err := c.Get(ctx, load.Key(key))
	if err == nil && len(value) != valueBytes {
		return fmt.Errorf("got a value of %d bytes instead of %d", len(value), valueBytes)
	}
	return err
}

// shopMix is 70% item views, 15% order queries, 10% purchases of that item and 5% jobs.
func shopMix(ctx context.Context, p *pool, n int) error {
	s, err := shop.Open(ctx, p.cluster.Endpoints(), n, p.options.Connections)
	if err != nil {
		return err
	}
	p.onClose(s.Close)
	var mix []load.Request
	add := func(percent int, write bool, op func(context.Context, int) error) {
		for range percent {
			mix = append(mix, load.Request{Write: write, Do: func(ctx context.Context) error { return op(ctx, rand.IntN(n)) }})
		}
	}
	add(70, false, s.View)
	add(15, false, s.Query)
	add(10, true, s.Purchase)
	add(5, true, s.Job)
	p.next, p.check = func() load.Request { return mix[rand.IntN(len(mix))] }, s.CheckStock
	return s.Grow(ctx, shopOrders)
}
