package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"trivet/bench/internal/load"
	"trivet/bench/internal/systems"
	"trivet/client"
)

// A workload is a load and the cluster that it needs.
type workload struct {
	keys, valueBytes int
	// firstBytes, if not zero, is the size of the values before the load.
	firstBytes int
	// reloads is how often the keys are written again before the load.
	reloads         int
	clients         int
	netHTTP, secure bool
	// The load is an open loop at rate, or else a closed loop of callers.
	rate, callers int
	// puts is the share of puts. The other requests are gets.
	puts float64
	// txn, if not zero, makes each request a transaction of so many puts.
	txn int
	// documents, if not zero, makes each request an index query among so many documents.
	documents int
	// flags are added to trivet serve.
	flags []string
	// stretch lengthens the turns, so that each includes background work.
	stretch time.Duration
	// rest is how many turns the members idle before their memory is measured.
	rest time.Duration
}

var workloads = map[string]workload{
	"pool":     {keys: 10_000, valueBytes: 256, clients: 16, rate: 4000, puts: 0.1},
	"http":     {keys: 10_000, valueBytes: 256, clients: 1, netHTTP: true, callers: 64, puts: 0.1},
	"tls":      {keys: 10_000, valueBytes: 4096, clients: 1, netHTTP: true, secure: true, callers: 64, puts: 0.1},
	"batches":  {keys: 10_000, valueBytes: 256, clients: 1, callers: 256, puts: 1},
	"serial":   {keys: 10_000, valueBytes: 256, clients: 1, callers: 1, puts: 1},
	"buffered": {keys: 10_000, valueBytes: 256, clients: 1, callers: 1, puts: 1, flags: []string{"--direct-io=false"}},
	"blobs":    {keys: 1000, valueBytes: 24 << 10, clients: 1, callers: 16, puts: 1, flags: []string{"--snapshot-bytes=64MiB"}, stretch: 2},
	"recycled": {keys: 500, valueBytes: 16 << 10, reloads: 32, clients: 1, callers: 1, puts: 1, flags: []string{"--snapshot-bytes=64MiB", "--history-bytes=1MiB"}},
	"shrink":   {keys: 300_000, firstBytes: 400, valueBytes: 64, clients: 1, callers: 4, txn: 500, flags: []string{"--history-bytes=1MiB"}, rest: 25},
	"idle":     {keys: 200_000, valueBytes: 256, clients: 1, callers: 256, puts: 1, flags: []string{"--history-bytes=1MiB"}, rest: 25},
	"lookups":  {keys: 1_000_000, valueBytes: 16, clients: 1, callers: 256},
	"txns":     {keys: 10_000, valueBytes: 256, clients: 1, callers: 16, txn: 50},
	"queries":  {documents: 500_000, valueBytes: 256, clients: 1, callers: 16},
}

// requests opens the clients of a side, and returns a source of random requests.
func (w workload) requests(ctx context.Context, s *side, o systems.Options) (func() load.Request, error) {
	if w.txn > 0 || w.documents > 0 {
		c, err := client.Open(ctx, client.Config{Endpoints: s.cluster.Endpoints(), DisableFastPath: o.NoFastPath})
		if err != nil {
			return nil, err
		}
		s.cleanups = append(s.cleanups, func() { c.Close() })
		if w.documents > 0 {
			return w.queries(ctx, c)
		}
		request := load.Request{Write: true, Do: func(ctx context.Context) error {
			txn, stride := c.Txn(), w.keys/w.txn
			for i := range w.txn {
				txn.Then(client.OpPut(load.Key(i*stride+rand.IntN(stride)), load.Value(w.valueBytes)))
			}
			_, err := txn.Commit(ctx)
			return err
		}}
		return func() load.Request { return request }, nil
	}
	var clients []systems.Client
	for o.NetHTTP, o.Connections = o.NetHTTP || w.netHTTP, w.callers; o.Instance < w.clients; o.Instance++ {
		c, err := s.cluster.Open(ctx, o)
		if err != nil {
			return nil, err
		}
		clients, s.cleanups = append(clients, c), append(s.cleanups, c.Close)
	}
	put := load.Request{Write: true, Do: func(ctx context.Context) error {
		return clients[rand.IntN(w.clients)].Put(ctx, load.Key(rand.IntN(w.keys)), load.Value(w.valueBytes))
	}}
	get := load.Request{Do: func(ctx context.Context) error {
		_, err := clients[rand.IntN(w.clients)].Get(ctx, load.Key(rand.IntN(w.keys)))
		return err
	}}
	return func() load.Request {
		if rand.Float64() < w.puts {
			return put
		}
		return get
	}, nil
}

// queries stores and indexes the documents, and returns a source of queries for those of a random customer.
func (w workload) queries(ctx context.Context, c *client.Client) (func() load.Request, error) {
	const index, perCustomer, perTxn = "by-customer", 50, 500
	spec := client.IndexSpec{Prefix: load.Prefix, Fields: []client.IndexField{{Field: "/customer"}}}
	if _, err := c.CreateIndex(ctx, index, spec); err != nil {
		return nil, err
	}
	customers := w.documents / perCustomer
	for from := 0; from < w.documents; from += perTxn {
		txn := c.Txn()
		for i := from; i < from+perTxn; i++ {
			txn.Then(client.OpPut(load.Key(i), fmt.Appendf(nil, `{"customer":"%d","text":"%x"}`, i%customers, load.Value(w.valueBytes/2))))
		}
		if _, err := txn.Commit(ctx); err != nil {
			return nil, err
		}
	}
	request := load.Request{Do: func(ctx context.Context) error {
		page, err := c.QueryPage(ctx, index, client.Query{Equal: []any{strconv.Itoa(rand.IntN(customers))}, Limit: perCustomer})
		if err == nil && len(page.Items) != perCustomer {
			return fmt.Errorf("a query found %d documents instead of %d", len(page.Items), perCustomer)
		}
		return err
	}}
	return func() load.Request { return request }, nil
}

// offer runs the load for a while. Any failure is an error.
func (w workload) offer(ctx context.Context, next func() load.Request, d time.Duration) (*load.Sample, error) {
	if w.rate == 0 {
		s := new(load.Sample)
		loop := load.Closed{Callers: w.callers, Do: func(ctx context.Context, _ int) error { return next().Do(ctx) }}
		return s, loop.Run(ctx, s, load.For(d))
	}
	timer, err := load.NewTimer()
	if err != nil {
		return nil, err
	}
	defer timer.Close()
	const timeout = 10 * time.Second
	r, err := load.Open{Rate: w.rate, Duration: d, Timeout: timeout, MaxInFlight: 10 * w.rate, Next: next, Sleep: timer.Sleep}.Run(ctx)
	if err != nil {
		return nil, err
	}
	r.Reads.Merge(&r.Writes)
	return &load.Sample{Latency: r.Reads, Elapsed: r.Elapsed}, r.Err
}
