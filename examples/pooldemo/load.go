package main

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"
)

const (
	// carts is how many there are: each is added to less often than the service allows.
	carts = 4000
	// pace is how long a caller waits after a response.
	pace = 10 * time.Millisecond
	// timeout is how long a caller waits for one. A request that takes longer has failed.
	timeout = 30 * time.Second
)

// load is callers that add one apple after the other to carts, each of them once.
type load struct {
	// urls are the entry points, which the requests use in turn.
	urls []string
	http *http.Client
	stop chan struct{}
	done sync.WaitGroup

	mu       sync.Mutex
	sent     int
	answered int // with 200
	took     []time.Duration
	failures []string
}

func startLoad(urls []string, callers int) *load {
	l := &load{urls: urls, stop: make(chan struct{}), http: &http.Client{
		Timeout: timeout, Transport: &http.Transport{MaxIdleConnsPerHost: callers},
	}}
	for range callers {
		l.done.Go(l.call)
	}
	return l
}

func (l *load) call() {
	for {
		select {
		case <-l.stop:
			return
		case <-time.After(pace):
		}
		l.mu.Lock()
		// A cart is reached through each entry point in turn.
		cart, url := l.sent%carts, l.urls[(l.sent+l.sent/carts)%len(l.urls)]
		l.sent++
		l.mu.Unlock()
		began := time.Now()
		err := l.add(url, cart)
		took := time.Since(began)
		l.mu.Lock()
		l.took = append(l.took, took)
		if err == nil {
			l.answered++
		} else {
			l.failures = append(l.failures, fmt.Sprintf("%s after %v: %v", began.Format("15:04:05.000"), took.Round(time.Millisecond), err))
		}
		l.mu.Unlock()
	}
}

func (l *load) add(url string, cart int) error {
	resp, err := l.http.Post(fmt.Sprintf("%s/carts/c%d/items/apple?add=1", url, cart), "", nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %.200s", resp.Status, body)
	}
	return err
}

// end stops the callers, and waits for their requests in flight.
func (l *load) end() {
	close(l.stop)
	l.done.Wait()
	l.http.CloseIdleConnections()
}

// mark is where a part of the load begins.
type mark struct {
	requests, failures int
	at                 time.Time
}

func (l *load) mark() mark {
	l.mu.Lock()
	defer l.mu.Unlock()
	return mark{len(l.took), len(l.failures), time.Now()}
}

// since says how the callers fared from the mark on.
func (l *load) since(m mark) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	took := slices.Sorted(slices.Values(l.took[m.requests:]))
	if len(took) == 0 {
		return "no requests"
	}
	at := func(share float64) time.Duration {
		return took[int(share*float64(len(took)-1))].Round(100 * time.Microsecond)
	}
	return fmt.Sprintf("%5.1f s, %6d requests, %d failed, p50 %v, p99 %v, slowest %v",
		time.Since(m.at).Seconds(), len(took), len(l.failures)-m.failures, at(0.5), at(0.99), at(1))
}
