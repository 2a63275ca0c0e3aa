package service

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// Puts is Load with only puts, to a thousand keys.
func Puts(ctx context.Context, s Store, perSecond int, seed uint64) History {
	return offer(ctx, perSecond, seed, func(_, key int) error { return put(s, key, Deadline) })
}

// Peak returns how many puts a second succeed while each caller sends one after another for the duration d.
func Peak(s Store, callers int, d time.Duration) int {
	var succeeded atomic.Int64
	var group sync.WaitGroup
	end := time.Now().Add(d)
	for i := range callers {
		group.Go(func() {
			for time.Now().Before(end) {
				if put(s, i, d) == nil && time.Now().Before(end) {
					succeeded.Add(1)
				}
			}
		})
	}
	group.Wait()
	return int(float64(succeeded.Load()) / d.Seconds())
}

// Burst sends n puts at once, and waits for them.
func Burst(s Store, n int, deadline time.Duration) History {
	history, began := make(History, n), time.Now()
	var group sync.WaitGroup
	for i := range history {
		group.Go(func() {
			err := put(s, i, deadline)
			history[i] = request{began, time.Since(began), err}
		})
	}
	group.Wait()
	return history
}

func put(s Store, key int, deadline time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	return s.Put(ctx, fmt.Sprint("service/put/", key%1000))
}
