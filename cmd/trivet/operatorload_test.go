package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client"
)

const loadPrefix = "load/"

// checkpoint says for each acknowledged key whether it belongs to the history at one moment.
type checkpoint map[string]bool

func (c checkpoint) require(t *testing.T, what string, has func(key string) bool) {
	t.Helper()
	for key, want := range c {
		require.Equal(t, want, has(key), "whether %s has %s", what, key)
	}
}

// operatorLoad is a service that runs through all of TestOperatorActions with a single client. It
// writes new keys, takes locks and leases, and mirrors the keys in a cache and through a watch.
type operatorLoad struct {
	t      *testing.T
	client *client.Client
	cache  *client.Cache
	writes atomic.Int64

	mu      sync.Mutex
	acked   []string
	want    checkpoint // lacks the keys that a rewind may or may not have lost, until the next verify
	rewinds int
	watched map[string]bool
}

func startOperatorLoad(t *testing.T, endpoints []string) *operatorLoad {
	l := &operatorLoad{t: t, client: openAt(t, endpoints...), want: checkpoint{}, watched: map[string]bool{}}
	var err error
	l.cache, err = l.client.Cache(t.Context(), client.Prefix(loadPrefix))
	require.NoError(t, err)
	var running sync.WaitGroup
	running.Go(l.write)
	running.Go(l.watch)
	t.Cleanup(running.Wait)
	return l
}

func (l *operatorLoad) write() {
	var revision, token uint64
	leases := map[uint64]bool{}
	pace := time.NewTicker(25 * time.Millisecond)
	defer pace.Stop()
	for i := 0; l.t.Context().Err() == nil; i++ {
		<-pace.C
		ctx, cancel := context.WithTimeout(l.t.Context(), 2*time.Second)
		key := fmt.Sprint(loadPrefix, i)
		l.mu.Lock()
		rewinds := l.rewinds
		l.mu.Unlock()
		if put, err := l.client.Put(ctx, key, nil); err == nil {
			assert.Greater(l.t, put.Revision, revision, "the revision went back")
			revision = put.Revision
			l.mu.Lock()
			if l.acked = append(l.acked, key); rewinds == l.rewinds {
				l.want[key] = true
			}
			l.mu.Unlock()
			l.writes.Add(1)
		}
		if lock, err := l.client.Lock(ctx, key); err == nil {
			assert.Greater(l.t, lock.Token(), token, "the fencing token went back")
			token = lock.Token()
			_ = lock.Unlock(ctx) // otherwise it expires
		}
		if lease, err := l.client.LeaseGrant(ctx, time.Second); err == nil {
			assert.False(l.t, leases[lease.ID], "a lease ID was reused")
			leases[lease.ID] = true
		}
		cancel()
	}
}

func (l *operatorLoad) watch() {
	for f, err := range l.client.Watch(l.t.Context(), client.Prefix(loadPrefix), client.Initial(), client.WithResync()) {
		if err != nil {
			assert.Error(l.t, l.t.Context().Err(), "the watch ended: %v", err)
			return
		}
		l.mu.Lock()
		if f.Kind == client.FrameReset {
			clear(l.watched)
		}
		for _, item := range f.Items {
			l.watched[item.Key] = true
		}
		for _, event := range f.Events {
			l.watched[event.Item.Key] = true
		}
		l.mu.Unlock()
	}
}

func (l *operatorLoad) awaitWrites(n int64) {
	l.t.Helper()
	n += l.writes.Load()
	require.NoError(l.t, poll(func() bool { return l.writes.Load() >= n }), "the client does not write")
}

func (l *operatorLoad) checkpoint() checkpoint {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.want)
}

// rewind accepts the loss of what was written after the checkpoint.
func (l *operatorLoad) rewind(to checkpoint) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.want = maps.Clone(to)
	l.rewinds++
}

// verify checks that the cluster, the cache and the watch all show the expected history.
func (l *operatorLoad) verify() {
	t := l.t
	l.awaitWrites(3)
	l.mu.Lock()
	want, acked := maps.Clone(l.want), l.acked
	l.mu.Unlock()
	stored := map[string]bool{}
	for item, err := range l.client.List(t.Context(), client.Prefix(loadPrefix)) {
		require.NoError(t, err)
		stored[item.Key] = true
	}
	want.require(t, "the cluster", func(key string) bool { return stored[key] })
	for _, key := range acked {
		want[key] = stored[key]
	}
	want.require(t, "the cache", func(key string) bool {
		_, err := l.cache.Get(t.Context(), key)
		require.True(t, err == nil || errors.Is(err, client.ErrNotFound), "%v", err)
		return err == nil
	})
	require.NoError(t, poll(func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.watched[acked[len(acked)-1]]
	}), "the watch does not catch up")
	l.mu.Lock()
	defer l.mu.Unlock()
	want.require(t, "the watch", func(key string) bool { return l.watched[key] })
	maps.Copy(l.want, want)
}
