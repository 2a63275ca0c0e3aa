package rehearsal

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client"
)

const servicePrefix = keyPrefix + "service/"

// A service keeps one Go client open through all of a live chain, and does not stay away from an empty cluster. It
// writes new keys, takes locks and leases, and mirrors its keys in a cache and through a watch.
type service struct {
	*client.Client
	cache *client.Cache

	mu      sync.Mutex
	written []string // every acknowledged key, including those that a rewind has lost
	watched map[string]bool
}

func (s *site) startService() {
	c, err := client.Open(s.t.Context(), client.Config{Endpoints: []string{s.joinURLs}, DisableDiscovery: true})
	require.NoError(s.t, err)
	var running sync.WaitGroup
	s.t.Cleanup(func() { running.Wait(); c.Close() })
	s.service = &service{Client: c, watched: map[string]bool{}}
	s.service.cache, err = c.Cache(s.t.Context(), client.Prefix(servicePrefix))
	require.NoError(s.t, err)
	running.Go(func() { s.service.write(s.clients) })
	running.Go(func() { assert.ErrorIs(s.t, s.service.watch(s.t.Context()), context.Canceled, "the watch ended") })
}

func (v *service) write(record *clients) {
	var revision, token uint64
	t, leases, pace := record.t, map[uint64]bool{}, time.Tick(25*time.Millisecond)
	for i := 0; t.Context().Err() == nil; i++ {
		<-pace
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		key, acknowledge := fmt.Sprint(servicePrefix, i), record.beginWrite()
		if put, err := v.Put(ctx, key, []byte(key)); err == nil {
			assert.Greater(t, put.Revision, revision, "the revision went back")
			revision = put.Revision
			acknowledge(key)
			v.mu.Lock()
			v.written = append(v.written, key)
			v.mu.Unlock()
		}
		if lock, err := v.Lock(ctx, key); err == nil {
			assert.Greater(t, lock.Token(), token, "the fencing token went back")
			token = lock.Token()
			_ = lock.Unlock(ctx) // otherwise it expires
		}
		if lease, err := v.LeaseGrant(ctx, time.Second); err == nil {
			assert.False(t, leases[lease.ID], "a lease ID was reused")
			leases[lease.ID] = true
		}
		cancel()
	}
}

func (v *service) watch(ctx context.Context) error {
	for f, err := range v.Watch(ctx, client.Prefix(servicePrefix), client.Initial(), client.WithResync()) {
		if err != nil {
			return errors.Join(err, ctx.Err())
		}
		v.mu.Lock()
		if f.Kind == client.FrameReset {
			clear(v.watched)
		}
		for _, item := range f.Items {
			v.watched[item.Key] = true
		}
		for _, event := range f.Events {
			v.watched[event.Item.Key] = true
		}
		v.mu.Unlock()
	}
	return ctx.Err()
}

// awaitWrites waits for n more writes of the service, and for its watch to see them. It returns all keys so far.
func (s *site) awaitWrites(n int) (written []string) {
	v := s.service
	v.mu.Lock()
	n += len(v.written)
	v.mu.Unlock()
	s.await(func() error {
		v.mu.Lock()
		defer v.mu.Unlock()
		if written = v.written; len(written) < n || !v.watched[written[n-1]] {
			return fmt.Errorf("the service has written %d of %d keys, and watched %d", len(written), n, len(v.watched))
		}
		return nil
	})
	return written[:n]
}

// checkService requires that the cache and the watch show the cluster's history. A key that a rewind has lost must
// stay absent from then on.
func (s *site) checkService() {
	v, written := s.service, s.awaitWrites(3)
	_, stored := s.readChecked(s.members[0])
	for _, key := range written {
		s.clients.expect(map[string]string{key: stored[key]})
		item, err := v.cache.Get(s.t.Context(), key)
		require.True(s.t, err == nil || errors.Is(err, client.ErrNotFound), "%v", err)
		require.Equal(s.t, stored[key], string(item.Value), "%s in the cache", key)
		v.mu.Lock()
		watched := v.watched[key]
		v.mu.Unlock()
		require.Equal(s.t, stored[key] != "", watched, "whether the watch has %s", key)
	}
}
