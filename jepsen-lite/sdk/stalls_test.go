//go:build linux

package sdk

import (
	"errors"
	"fmt"
	"net/http"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
)

// startIdle starts a driver that holds nothing, so it sends only what it is told to.
func (w *world) startIdle(language Language, endpoints []string) {
	root, err := filepath.Abs("../..")
	require.NoError(w, err)
	d, err := Start(root, language, w.environment(endpoints), w.Output())
	require.NoError(w, err)
	w.Cleanup(d.Close)
	w.subjects = append(w.subjects, &subject{Driver: d, name: string(language)})
}

// A call that is too short for a second attempt still moves the next one away from a silent member.
func TestRareCallsWithAShortTimeout(t *testing.T) {
	w := newWorld(t, false)
	for _, key := range []string{"first", "later"} {
		_, err := w.admin.Put(w.ctx, key, nil)
		require.NoError(t, err)
	}
	silent, repeated := map[string]*atomic.Bool{}, map[string]*atomic.Bool{}
	for _, language := range []Language{TypeScript, Python} {
		name, hung, seen := string(language), new(atomic.Bool), new(atomic.Bool)
		silent[name], repeated[name] = hung, seen
		member := w.intercept(func(r *http.Request) {
			switch key := path.Base(r.URL.Path); {
			case key == "later":
				seen.Store(hung.Load())
			case key == "first" || hung.Load():
				hung.Store(true)
				<-r.Context().Done()
			}
		})
		// The silent member is also the last choice of a later call that stalls.
		w.startIdle(language, append([]string{member.url}, w.endpoints(w.leader)...))
	}
	w.each(func(s *subject) error {
		// The search for the cluster would leave the short call too little time to show that the member is silent.
		if err := s.Get(w.ctx, "later"); err != nil {
			return err
		}
		time.Sleep(2500 * time.Millisecond)
		// On a loaded machine, the time can be over before the first attempt, or the client can pass over the member.
		for served := false; !served && !silent[s.name].Load() && w.ctx.Err() == nil; {
			_, err := s.Do(w.ctx, Command{Op: "get", Key: "first", TimeoutMS: 100})
			served = err == nil
			time.Sleep(2500 * time.Millisecond) // the results of probes expire
		}
		if err := s.Get(w.ctx, "later"); err != nil || !repeated[s.name].Load() {
			return err
		}
		return errors.New("the next call went to the silent member again")
	})
}

// A firewall forgets all connections to the only endpoint. The clients must not try the idle ones one by one.
func TestDroppedIdleConnections(t *testing.T) {
	const burst = 32 // reads, and as many writes
	w := newWorld(t, false)
	var arrived, tried sync.Map
	var inBurst, lingering, dropped, wasted atomic.Int64
	complete := make(chan struct{})
	p := w.intercept(func(r *http.Request) {
		if r.URL.Path == "/readyz" || strings.Contains(r.URL.Path, "burst") {
			lingering.Add(1)
		}
		switch {
		case connection(r) <= dropped.Load():
			if _, again := tried.LoadOrStore(connection(r), true); !again {
				wasted.Add(1)
			}
			<-r.Context().Done()
		case strings.Contains(r.URL.Path, "burst"): // these calls are not batched, so each needs a connection
			if _, again := arrived.LoadOrStore(r.Method+r.URL.Path, true); !again && inBurst.Add(1) == 4*burst {
				close(complete)
			}
			select {
			case <-complete:
			case <-r.Context().Done():
			}
		}
	})
	w.start([]string{p.url}, longTTL)
	key := func(s *subject, i int) string { return fmt.Sprint("burst/", s.name, i/2) }
	for _, s := range w.subjects {
		for i := range burst {
			_, err := w.admin.Put(w.ctx, key(s, 2*i), []byte("0"), client.WithTTL(time.Hour))
			require.NoError(t, err)
		}
	}
	w.each(func(s *subject) error {
		return w.atOnce(s, 2*burst, func(i int) Command { return Command{Op: []string{"bytes", "touch"}[i%2], Key: key(s, i)} })
	})
	// The stalled burst has caused more attempts and probes. Those that are still in flight must not count.
	for n := int64(-1); n != lingering.Load() && w.ctx.Err() == nil; time.Sleep(500 * time.Millisecond) {
		n = lingering.Load()
	}
	dropped.Store(p.accepted.Load())
	w.each(w.traffic(1, 1))
	require.Less(t, wasted.Load(), int64(burst), "attempts on the %d dropped connections", dropped.Load())
	w.verify()
}
