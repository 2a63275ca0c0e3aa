package etcdapi

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"trivet/internal/testing/longtest"
)

// event is a change as a watch reports it.
type event struct {
	revision   int64
	key, value string // the value is "" for a delete
}

// changes records the writes in order.
type changes struct {
	mu     sync.Mutex
	grown  sync.Cond
	events []event
}

func (c *changes) write(ctx context.Context, client *clientv3.Client, r *rand.Rand, txns int) error {
	for i := range txns {
		var ops []clientv3.Op
		var made []event
		for _, n := range r.Perm(10)[:1+r.IntN(5)] {
			e := event{key: fmt.Sprint("k", n), value: fmt.Sprint(i) + strings.Repeat("x", r.IntN(2000))}
			ops, made = append(ops, clientv3.OpPut(e.key, e.value)), append(made, e)
		}
		response, err := client.Txn(ctx).Then(ops...).Commit()
		if err != nil {
			return err
		}
		c.mu.Lock()
		for _, e := range made {
			e.revision = response.Header.Revision
			c.events = append(c.events, e)
		}
		c.grown.Broadcast()
		c.mu.Unlock()
	}
	return nil
}

// now returns the newest revision that was written.
func (c *changes) now() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.events) == 0 {
		return 1
	}
	return c.events[len(c.events)-1].revision
}

// between returns the events of a key from one revision to another, when that has been written.
func (c *changes) between(key string, from, to int64) (events []event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.events) == 0 || c.events[len(c.events)-1].revision < to {
		c.grown.Wait()
	}
	for _, e := range c.events {
		if e.key == key && e.revision >= from && e.revision <= to {
			events = append(events, e)
		}
	}
	return events
}

// Each watch receives every event exactly once and in order, including on a shared stream, with fragments, and
// when its start revision is committed concurrently.
func TestWatchesGetEveryEvent(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const txns, watches, turns = 1500, 20, 8
	s, ctx := serve(t, Config{MaxRequestBytes: 12_000}), soon(t)
	written := &changes{}
	written.grown.L = &written.mu
	var all sync.WaitGroup
	writer, reader := s.client(nil), s.client(nil)
	all.Go(func() {
		if err := written.write(ctx, writer, rand.New(rand.NewPCG(1, 2)), txns); err != nil {
			panic(err) // the watches would block forever
		}
	})
	for n := range watches {
		all.Go(func() {
			r := rand.New(rand.NewPCG(3, uint64(n)))
			for range turns {
				now := written.now()
				if now > txns/2 { // too few writes remain
					return
				}
				from, key := max(2, now-100+r.Int64N(104)), fmt.Sprint("k", r.IntN(10))
				watch, end := context.WithCancel(ctx)
				var got []event
				for response := range reader.Watch(watch, key, clientv3.WithRev(from), clientv3.WithFragment()) {
					for _, e := range response.Events {
						got = append(got, event{e.Kv.ModRevision, string(e.Kv.Key), string(e.Kv.Value)})
					}
					if len(got) > 20 {
						break
					}
				}
				end()
				if len(got) == 0 || !slices.Equal(got, written.between(key, from, got[len(got)-1].revision)) {
					t.Errorf("a watch of %s from %d has got %d events, and not all of them", key, from, len(got))
				}
			}
		})
	}
	all.Wait()
	require.EqualValues(t, txns+1, written.now())
}

// Canceling a stream while it creates watches leaks none, and a progress response follows the events of the
// compacted revision.
func TestCanceledStreamsLeakNoWatches(t *testing.T) {
	t.Parallel()
	s, ctx := serve(t, Config{}), soon(t)
	c := s.client(nil)
	put, err := c.Put(ctx, "k", "v")
	require.NoError(t, err)
	_, err = c.Compact(ctx, put.Header.Revision)
	require.NoError(t, err)
	watches := pb.NewWatchClient(c.ActiveConnection())
	create := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: put.Header.Revision}}}
	progress := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
	for i := range 200 {
		one, end := context.WithCancel(ctx)
		w, err := watches.Watch(one)
		require.NoError(t, err)
		for range 20 {
			require.NoError(t, w.Send(create))
		}
		require.NoError(t, w.Send(progress))
		for events := 0; i%2 == 0 && events < 20; {
			r, err := w.Recv()
			require.NoError(t, err)
			events += len(r.Events)
			require.True(t, r.WatchId != noWatch || events == 20, "a proof of progress after %d of 20 events", events)
		}
		end()
	}
	require.Eventually(t, func() bool { return s.node.Store().Watchers() == 0 }, 10*time.Second, time.Millisecond)
}
