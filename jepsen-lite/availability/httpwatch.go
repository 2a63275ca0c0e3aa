package availability

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"time"
)

const (
	watchedKey = "watched"
	// watchTarget is the longest acceptable delay of a change.
	watchTarget = 5 * time.Second
	// watchPatience is how long the watches get to catch up after the trial.
	watchPatience = 15 * time.Second
)

// httpWatches has one plain HTTP watch through HAProxy at each member. Like EventSource, each
// reconnects only when its response ends.
type httpWatches struct {
	client     *http.Client
	url, token string
	stopWrites func()

	mu      sync.Mutex
	written map[uint64]time.Time   // when each revision was acknowledged
	seen    []map[uint64]time.Time // by watch
}

// watchOutcome is the longest delay between the acknowledgment of a change and its arrival.
type watchOutcome struct {
	delay time.Duration
	// missed counts the changes that never arrived. Their delay is how long they were awaited.
	missed int
}

func (o watchOutcome) String() string {
	switch {
	case o.missed > 0:
		return "**blind**"
	case o.delay > watchTarget:
		return fmt.Sprintf("**%.1f s**", o.delay.Seconds())
	}
	return fmt.Sprintf("%.1f s", o.delay.Seconds())
}

// watchOverHTTP opens the watches, and changes their key ten times a second.
func (t *trial) watchOverHTTP(ctx context.Context) (*httpWatches, error) {
	at, err := t.startHAProxy(ctx, "watch", t.HAProxyConfig)
	if err != nil {
		return nil, err
	}
	w := &httpWatches{
		client: &http.Client{Transport: &http.Transport{TLSClientConfig: t.config.TLS.Clone(), DisableKeepAlives: true}},
		url:    at, token: t.config.Token, written: map[uint64]time.Time{},
	}
	first, err := t.admin.Put(ctx, watchedKey, nil)
	if err != nil {
		return nil, err
	}
	var watches, writer sync.WaitGroup
	t.atEnd(func() error { watches.Wait(); writer.Wait(); return nil }) // ctx has ended by then
	running := len(t.urls)
	if t.inSnapshot {
		running--
	}
	responses, err := w.openAtEach(ctx, running, first.Revision)
	if err != nil {
		return nil, err
	}
	for _, resp := range responses {
		seen := map[uint64]time.Time{}
		w.seen = append(w.seen, seen)
		watches.Go(func() { w.follow(ctx, resp, first.Revision, seen) })
	}
	writing, stop := context.WithCancel(ctx)
	w.stopWrites = func() { stop(); writer.Wait() }
	writer.Go(func() {
		for sleep(writing, 100*time.Millisecond) == nil {
			if put, err := t.admin.Put(writing, watchedKey, nil); err == nil {
				w.mu.Lock()
				w.written[put.Revision] = time.Now()
				w.mu.Unlock()
			}
		}
	})
	return w, nil
}

// openAtEach returns a watch for each of a number of members, which ends with ctx. It waits for those that HAProxy
// avoids at first, because only the watch at the member that will fail shows a delay.
func (w *httpWatches) openAtEach(ctx context.Context, members int, after uint64) (map[string]*http.Response, error) {
	responses := map[string]*http.Response{}
	for len(responses) < members {
		if err := sleep(ctx, 20*time.Millisecond); err != nil {
			return nil, fmt.Errorf("watches at %s reach only %d of %d members: %w", w.url, len(responses), members, err)
		}
		resp := w.open(ctx, after)
		if resp == nil {
			continue
		}
		if member := resp.Header.Get("Trivet-Node"); responses[member] != nil {
			resp.Body.Close()
		} else {
			responses[member] = resp
		}
	}
	return responses, nil
}

// open returns a watch of the changes after a revision, or nil after a pause.
func (w *httpWatches) open(ctx context.Context, after uint64) *http.Response {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprint(w.url, "/v1/watch?key=", watchedKey, "&from_revision=", after+1), nil)
	if err != nil {
		panic(err) // the URL is well formed
	}
	if w.token != "" {
		req.Header.Set("Authorization", "Bearer "+w.token)
	}
	if resp, err := w.client.Do(req); err == nil {
		if resp.StatusCode == http.StatusOK {
			return resp
		}
		resp.Body.Close()
	}
	_ = sleep(ctx, 100*time.Millisecond)
	return nil
}

func (w *httpWatches) follow(ctx context.Context, resp *http.Response, through uint64, seen map[uint64]time.Time) {
	for ; ctx.Err() == nil; resp = w.open(ctx, through) {
		if resp == nil {
			continue
		}
		for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
			var frame struct {
				Type     string
				Revision uint64
			}
			if json.Unmarshal(lines.Bytes(), &frame) != nil {
				break // the line was cut off
			}
			through = max(through, frame.Revision)
			if frame.Type == "change" {
				w.mu.Lock()
				seen[frame.Revision] = time.Now()
				w.mu.Unlock()
			}
		}
		resp.Body.Close()
	}
}

// finish stops the changes, and waits until all have arrived or watchPatience is over.
func (w *httpWatches) finish(ctx context.Context) watchOutcome {
	w.stopWrites()
	ctx, cancel := context.WithTimeout(ctx, watchPatience)
	defer cancel()
	for {
		if o := w.outcome(); o.missed == 0 || sleep(ctx, 100*time.Millisecond) != nil {
			return o
		}
	}
}

func (w *httpWatches) outcome() (o watchOutcome) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, seen := range w.seen {
		for revision, written := range w.written {
			if at, ok := seen[revision]; ok {
				o.delay = max(o.delay, at.Sub(written))
			} else {
				o.missed++
				o.delay = max(o.delay, time.Since(written))
			}
		}
	}
	return o
}
