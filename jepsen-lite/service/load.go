package service

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// Deadline is the time limit of each request.
	Deadline = time.Second
	// Quick is the latency that most requests must stay below.
	Quick = 100 * time.Millisecond
	// Grace is how long the cluster and its clients have to react to a fault.
	Grace = 3 * time.Second

	fanOut = 20
)

// Store is a path to the cluster.
type Store interface {
	Get(ctx context.Context, key string) error
	Put(ctx context.Context, key string) error
}

// Prepare writes the keys that a load reads.
func Prepare(ctx context.Context, s Store) error {
	for i := range fanOut {
		if err := s.Put(ctx, readKey(i)); err != nil {
			return fmt.Errorf("writing the load's keys: %w", err)
		}
	}
	return nil
}

func readKey(i int) string { return fmt.Sprint("service/read/", i) }

type request struct {
	began time.Time
	took  time.Duration
	write bool
	err   error
}

// History holds the requests of a load.
type History []request

// Load sends perSecond requests a second at random times until ctx is done, and waits for them. Half insert
// a key. One in twenty reads twenty keys concurrently, and fails with the first of them. The rest read one key.
func Load(ctx context.Context, s Store, perSecond int, seed uint64) History {
	return offer(ctx, perSecond, seed, func(kind, key int) (bool, error) { return send(s, kind, key) })
}

// offer calls send at random times, with a random kind below twenty and a random key.
func offer(ctx context.Context, perSecond int, seed uint64, send func(kind, key int) (write bool, err error)) History {
	var (
		mu       sync.Mutex
		history  History
		inFlight sync.WaitGroup
	)
	rnd := rand.New(rand.NewPCG(seed, 0))
	for next := time.Now(); ctx.Err() == nil; {
		next = next.Add(time.Duration(rnd.ExpFloat64() * float64(time.Second) / float64(perSecond)))
		time.Sleep(time.Until(next))
		kind, key, began := rnd.IntN(20), rnd.Int(), time.Now()
		inFlight.Go(func() {
			write, err := send(kind, key)
			took := time.Since(began)
			mu.Lock()
			defer mu.Unlock()
			history = append(history, request{began, took, write, err})
		})
	}
	inFlight.Wait()
	return history
}

func send(s Store, kind, key int) (write bool, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), Deadline)
	defer cancel()
	switch {
	case kind < 10:
		return true, s.Put(ctx, fmt.Sprint("service/insert/", key))
	case kind < 19:
		return false, s.Get(ctx, readKey(key%fanOut))
	}
	group, ctx := errgroup.WithContext(ctx)
	for i := range fanOut {
		group.Go(func() error { return s.Get(ctx, readKey(i)) })
	}
	return false, group.Wait()
}

// Result summarizes a part of a History.
type Result struct {
	Requests, Succeeded, Quick int
	// LastError is that of the last request that failed, if any.
	LastError error
}

// Between summarizes the requests that began in an interval.
func (h History) Between(from, to time.Time) (r Result) {
	for _, q := range h {
		if q.began.Before(from) || !q.began.Before(to) {
			continue
		}
		r.Requests++
		if q.err != nil {
			r.LastError = q.err
			continue
		}
		r.Succeeded++
		if q.took < Quick {
			r.Quick++
		}
	}
	return r
}

// LongestWriteGap returns the longest part of an interval in which no write was acknowledged.
func (h History) LongestWriteGap(from, to time.Time) (longest time.Duration) {
	times := []time.Time{from, to}
	for _, q := range h {
		if at := q.began.Add(q.took); q.write && q.err == nil && at.After(from) && at.Before(to) {
			times = append(times, at)
		}
	}
	slices.SortFunc(times, time.Time.Compare)
	for i, at := range times[1:] {
		longest = max(longest, at.Sub(times[i]))
	}
	return longest
}

// Failures returns a line for each failed request, with its start relative to origin.
func (h History) Failures(origin time.Time) (lines []byte) {
	for _, q := range h {
		if q.err != nil {
			lines = fmt.Appendf(lines, "%+d ms, took %d ms: %v\n", q.began.Sub(origin).Milliseconds(), q.took.Milliseconds(), q.err)
		}
	}
	return lines
}

// Percent returns the percentage of the requests that succeeded, rounded down to a tenth.
func (r Result) Percent() float64 { return float64(1000*r.Succeeded/max(r.Requests, 1)) / 10 }

// Available reports whether 99.9% of the requests succeeded.
func (r Result) Available() bool { return r.Requests > 0 && 1000*r.Succeeded >= 999*r.Requests }

// MeetsTarget reports whether 99.9% of the requests succeeded, and 95% were quick.
func (r Result) MeetsTarget() bool {
	return r.Available() && 100*r.Quick >= 95*r.Requests
}

// String returns the percentages that succeeded and were quick, rounded down.
func (r Result) String() string {
	return fmt.Sprintf("%v / %d", r.Percent(), 100*r.Quick/max(r.Requests, 1))
}
