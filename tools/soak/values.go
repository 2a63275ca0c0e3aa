package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"trivet/client"
)

// A load fills a store with one kind of item. It adds them in numbered batches.
type load interface {
	// batch returns the transaction that adds a batch.
	batch(number int) *client.Txn
	// backfill changes every item of the batches without adding to the quota, and returns a lower
	// bound of the log that this takes.
	backfill(ctx context.Context, batches []int) (logBytes int, err error)
	// verify checks that the store has exactly the items of the batches, as backfill has left them.
	verify(ctx context.Context, batches []int) error
}

const (
	batchItems = 500
	writers    = 4
	loadPrefix = "load/"
)

var loadNames = []string{"tiny", "documents", "random", "jobs"}

func openLoad(ctx context.Context, c *client.Client, name string) (load, error) {
	switch name {
	case "tiny":
		return keys{c, func(i, version int) []byte { return fmt.Appendf(nil, "%d%07d", version, i%1e7) }}, nil
	case "documents":
		_, idErr := c.CreateIndex(ctx, "load-id", client.IndexSpec{Prefix: loadPrefix, Unique: true, Fields: []client.IndexField{{Field: "/id"}}})
		_, statusErr := c.CreateIndex(ctx, "load-status", client.IndexSpec{Prefix: loadPrefix, Fields: []client.IndexField{{Field: "/status"}, {Field: "/at", Type: client.IndexTime}}})
		return keys{c, orderValue}, errors.Join(idErr, statusErr)
	case "random":
		return keys{c, randomValue}, nil
	}
	return jobs{c}, nil
}

// orderValue has about 320 bytes. Versions differ in an indexed field.
func orderValue(i, version int) []byte {
	r := rand.NewPCG(uint64(i), 0)
	return fmt.Appendf(nil, `{"id":"%016x","status":%q,"at":"2026-03-%02dT%02d:%02d:00Z","customer":"%016x",`+
		`"items":[{"sku":"mug-%04d","count":1,"price":"12.50"},{"sku":"pot-%04d","count":2,"price":"31.00"}],`+
		`"address":{"name":"Customer %07d","street":"%03d Station Road","city":"Leeds","country":"GB"},"total":"74.50"}`,
		r.Uint64(), [...]string{"paid", "sent"}[version], 1+i%28, i%24, i%59, r.Uint64(), i%9973, i%7919, i%1e7, i%997)
}

// randomValue fills a size class of the allocator, so nothing is reserved and the snapshot is as large as it can be.
func randomValue(i, version int) []byte {
	const size = 1152
	value, r := make([]byte, 0, size), rand.NewPCG(uint64(i), uint64(version))
	for len(value) < size {
		value = binary.LittleEndian.AppendUint64(value, r.Uint64())
	}
	return value
}

// keys is a load whose backfill replaces version 0 of each value by version 1.
type keys struct {
	c     *client.Client
	value func(i, version int) []byte
}

func (k keys) batch(number int) *client.Txn { return k.puts(number, 0) }

func (k keys) puts(number, version int) *client.Txn {
	ops := make([]client.Op, batchItems)
	for j := range ops {
		i := number*batchItems + j
		ops[j] = client.OpPut(fmt.Sprintf("%s%09d", loadPrefix, i), k.value(i, version))
	}
	return k.c.Txn().Then(ops...)
}

func (k keys) backfill(ctx context.Context, batches []int) (int, error) {
	var all errgroup.Group
	all.SetLimit(writers)
	for _, number := range batches {
		all.Go(func() error {
			_, err := k.puts(number, 1).Commit(ctx)
			return err
		})
	}
	return len(batches) * batchItems * (len(loadPrefix) + len(k.value(0, 1))), all.Wait()
}

func (k keys) verify(ctx context.Context, batches []int) error {
	n := 0
	for item, err := range k.c.List(ctx, client.Prefix(loadPrefix)) {
		if err != nil {
			return err
		}
		i, err := strconv.Atoi(strings.TrimPrefix(item.Key, loadPrefix))
		if _, acknowledged := slices.BinarySearch(batches, i/batchItems); err != nil || !acknowledged || !bytes.Equal(item.Value, k.value(i, 1)) {
			return fmt.Errorf("key %s has the value %.80q; acknowledged: %t", item.Key, item.Value, acknowledged)
		}
		n++
	}
	if n != len(batches)*batchItems {
		return fmt.Errorf("%d of %d acknowledged keys are stored", n, len(batches)*batchItems)
	}
	return nil
}

// jobs is a load of tiny jobs, whose backfill fails each and delays its retry.
type jobs struct{ c *client.Client }

func (j jobs) batch(int) *client.Txn {
	return j.c.Txn().Then(slices.Repeat([]client.Op{j.c.Queue("load").OpEnqueue([]byte("job"))}, batchItems)...)
}

func (j jobs) backfill(ctx context.Context, _ []int) (int, error) {
	var all errgroup.Group
	for range writers {
		all.Go(func() error {
			for {
				if n, err := j.failSome(ctx); n == 0 || err != nil {
					return err
				}
			}
		})
	}
	return 0, all.Wait()
}

// failSome avoids the client's jobs, which it would extend and release one by one. If a response is lost,
// its jobs stay in flight.
func (j jobs) failSome(ctx context.Context) (int, error) {
	body, err := j.c.DoJSON(ctx, client.JSONRequest{Method: http.MethodPost, Path: "/v1/queues/load/receive", Body: []byte(`{"limit":100,"visibility":"24h"}`), Idempotent: true})
	if err != nil {
		return 0, err
	}
	var received struct {
		Jobs []struct{ ID, Receipt string }
	}
	if err := json.Unmarshal(body, &received); err != nil || len(received.Jobs) == 0 {
		return 0, err
	}
	nacks := list("then", len(received.Jobs), func(i int) string {
		return fmt.Sprintf(`{"op":"nack","queue":"load","id":%q,"receipt":%q,"delay":"24h"}`, received.Jobs[i].ID, received.Jobs[i].Receipt)
	})
	_, err = j.c.DoJSON(ctx, client.JSONRequest{Method: http.MethodPost, Path: "/v1/txn", Body: nacks, IdempotencyKey: received.Jobs[0].Receipt})
	return len(received.Jobs), err
}

func (j jobs) verify(ctx context.Context, batches []int) error {
	stats, err := j.c.Queue("load").Stats(ctx)
	if want := uint64(len(batches) * batchItems); err == nil && (stats.Ready > 0 || stats.Delayed+stats.InFlight != want) {
		return fmt.Errorf("%d jobs have failed, but the queue has %+v", want, stats)
	}
	return err
}

// addUntilFull adds batches to the sorted ones that are present, until the memory's quota refuses one.
func addUntilFull(ctx context.Context, l load, batches []int) ([]int, error) {
	var next atomic.Int64
	if len(batches) > 0 {
		next.Store(int64(slices.Max(batches) + 1))
	}
	var mu sync.Mutex
	var all errgroup.Group
	for range writers {
		all.Go(func() error {
			for {
				number := int(next.Add(1) - 1)
				if _, err := l.batch(number).Commit(ctx); limitedBy(err, "the memory") {
					return nil
				} else if err != nil {
					return err
				}
				mu.Lock()
				batches = append(batches, number)
				mu.Unlock()
			}
		})
	}
	err := all.Wait()
	slices.Sort(batches)
	return batches, err
}
