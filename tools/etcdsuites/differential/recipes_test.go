package differential

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/client/v3/leasing"
	"go.etcd.io/etcd/client/v3/mirror"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
	"go.uber.org/zap"
)

// recipes are what etcd's Go client builds of the calls, several callers at a time. They do not
// compare answers: each must do what it promises, on both systems.
var recipes = map[string]func(ctx context.Context, connect func() *clientv3.Client) error{
	"a mutex lets in one at a time": func(ctx context.Context, connect func() *clientv3.Client) error {
		inside, most := 0, 0 // guarded by the lock under test alone
		return together(4, func(int) error {
			s, err := concurrency.NewSession(connect())
			if err != nil {
				return err
			}
			defer s.Close()
			m := concurrency.NewMutex(s, "recipes/mutex")
			for range 5 {
				if err := m.Lock(ctx); err != nil {
					return err
				}
				inside++
				most = max(most, inside)
				time.Sleep(time.Millisecond) // long enough for another one to come in
				inside--
				if most != 1 {
					return fmt.Errorf("%d hold the lock", most)
				}
				if err := m.Unlock(ctx); err != nil {
					return err
				}
			}
			return nil
		})
	},
	"a mutex is free when its holder is gone": func(ctx context.Context, connect func() *clientv3.Client) error {
		first, err := concurrency.NewSession(connect(), concurrency.WithTTL(2))
		if err != nil {
			return err
		}
		if err := concurrency.NewMutex(first, "recipes/gone").Lock(ctx); err != nil {
			return err
		}
		second, err := concurrency.NewSession(connect())
		if err != nil {
			return err
		}
		defer second.Close()
		m := concurrency.NewMutex(second, "recipes/gone")
		if err := m.TryLock(ctx); !errors.Is(err, concurrency.ErrLocked) {
			return fmt.Errorf("a lock that is held: %w", err)
		}
		first.Orphan() // nothing keeps its lease alive now
		return m.Lock(ctx)
	},
	"observers see every leader of an election": func(ctx context.Context, connect func() *clientv3.Client) error {
		watching, err := concurrency.NewSession(connect())
		if err != nil {
			return err
		}
		defer watching.Close()
		seen := concurrency.NewElection(watching, "recipes/election").Observe(ctx)
		for i := range 3 {
			s, err := concurrency.NewSession(connect())
			if err != nil {
				return err
			}
			e := concurrency.NewElection(s, "recipes/election")
			if err := e.Campaign(ctx, strconv.Itoa(i)); err != nil {
				return err
			}
			if r := <-seen; r == nil || string(r.Kvs[0].Value) != strconv.Itoa(i) {
				return fmt.Errorf("leader %d is seen as %v", i, r)
			}
			if err := s.Close(); err != nil { // which ends its lease, and so its leadership
				return err
			}
		}
		return nil
	},
	"transactions in memory lose no update": func(ctx context.Context, connect func() *clientv3.Client) error {
		const callers, each = 4, 10
		if err := together(callers, func(int) error {
			c := connect()
			for range each {
				if _, err := concurrency.NewSTM(c, func(s concurrency.STM) error {
					n, _ := strconv.Atoi(s.Get("recipes/counter")) // 0 before the first
					s.Put("recipes/counter", strconv.Itoa(n+1))
					return nil
				}, concurrency.WithAbortContext(ctx)); err != nil {
					return err
				}
			}
			return nil
		}); err != nil {
			return err
		}
		r, err := connect().Get(ctx, "recipes/counter")
		if err == nil && string(r.Kvs[0].Value) != strconv.Itoa(callers*each) {
			err = fmt.Errorf("%s updates of %d", r.Kvs[0].Value, callers*each)
		}
		return err
	},
	"a cache under leases is never stale": func(ctx context.Context, connect func() *clientv3.Client) error {
		reader, stop, err := leasing.NewKV(connect(), "recipes/leasing/")
		if err != nil {
			return err
		}
		defer stop()
		writer, stopWriter, err := leasing.NewKV(connect(), "recipes/leasing/")
		if err != nil {
			return err
		}
		defer stopWriter()
		for i := range 10 {
			if _, err := writer.Put(ctx, "recipes/cached", strconv.Itoa(i)); err != nil {
				return err
			}
			for range 2 { // the second time from the cache
				r, err := reader.Get(ctx, "recipes/cached")
				if err != nil {
					return err
				}
				if string(r.Kvs[0].Value) != strconv.Itoa(i) {
					return fmt.Errorf("%s was read after %d was written", r.Kvs[0].Value, i)
				}
			}
		}
		return nil
	},
	"a mirror has everything, and then follows": func(ctx context.Context, connect func() *clientv3.Client) error {
		c := connect()
		for i := range 20 {
			if _, err := c.Put(ctx, fmt.Sprint("recipes/mirror/", i), ""); err != nil {
				return err
			}
		}
		s := mirror.NewSyncer(connect(), "recipes/mirror/", 0)
		all, errs := s.SyncBase(ctx)
		n := 0
		for r := range all {
			n += len(r.Kvs)
		}
		if err := <-errs; err != nil || n != 20 {
			return fmt.Errorf("%d keys of 20: %w", n, err)
		}
		updates := s.SyncUpdates(ctx)
		if _, err := c.Put(ctx, "recipes/mirror/new", ""); err != nil {
			return err
		}
		if r := <-updates; r.Err() != nil || len(r.Events) != 1 {
			return fmt.Errorf("%d events: %w", len(r.Events), r.Err())
		}
		return nil
	},
	"a service's endpoints are found": func(ctx context.Context, connect func() *clientv3.Client) error {
		m, err := endpoints.NewManager(connect(), "recipes/service")
		if err != nil {
			return err
		}
		updates, err := m.NewWatchChannel(ctx)
		if err != nil {
			return err
		}
		if err := m.AddEndpoint(ctx, "recipes/service/a", endpoints.Endpoint{Addr: "127.0.0.1:1"}); err != nil {
			return err
		}
		if u := <-updates; len(u) != 1 || u[0].Endpoint.Addr != "127.0.0.1:1" {
			return fmt.Errorf("updates %v", u)
		}
		for { // List takes what the member has that it asks, which may be old
			if found, err := m.List(ctx); err != nil || len(found) == 1 {
				return err
			}
			time.Sleep(time.Millisecond)
		}
	},
}

// together runs several callers at the same time, and returns their errors.
func together(n int, call func(i int) error) error {
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = call(i) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

func testRecipes(t *testing.T, target *target) {
	for name, recipe := range recipes {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var mu sync.Mutex
			var clients []*clientv3.Client
			defer func() {
				cancel()
				for _, c := range clients {
					c.Close()
				}
			}()
			connect := func() *clientv3.Client {
				mu.Lock()
				defer mu.Unlock()
				c, err := clientv3.New(clientv3.Config{Endpoints: target.endpoints, TLS: target.tls, Logger: zap.NewNop()})
				if err != nil {
					panic(err) // only for settings that make no sense
				}
				clients = append(clients, c)
				return c
			}
			if err := recipe(ctx, connect); err != nil {
				t.Error(err)
			}
		})
	}
}
