package service

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Puts is Load with only puts, to a thousand keys.
func Puts(ctx context.Context, s Store, perSecond int, seed uint64) History {
	return offer(ctx, perSecond, seed, func(_, key int) (bool, error) { return true, put(s, key, Deadline) })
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

// Probe runs one writer for each deadline until ctx is done. A writer pauses between its puts only for long
// enough to leave the CPU to the members.
func Probe(ctx context.Context, s Store, deadlines ...time.Duration) History {
	histories := make([]History, len(deadlines))
	var group sync.WaitGroup
	for i, deadline := range deadlines {
		group.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
				began := time.Now()
				err := put(s, i, deadline)
				histories[i] = append(histories[i], request{began, time.Since(began), true, err})
			}
		})
	}
	group.Wait()
	return slices.Concat(histories...)
}

// Burst sends n puts at once, and waits for them.
func Burst(s Store, n int, deadline time.Duration) History {
	history, began := make(History, n), time.Now()
	var group sync.WaitGroup
	for i := range history {
		group.Go(func() {
			err := put(s, i, deadline)
			history[i] = request{began, time.Since(began), true, err}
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
