//go:build linux

package sdk

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"trivet/client"
)

// mixedCall is a write of a key of its own.
type mixedCall struct {
	Command
	// refusal is the code with which it must fail.
	refusal string
	// failure is how it has ended.
	failure *Error
}

// generateCall returns mostly plain adds, and otherwise a call that could disturb them.
func generateCall(random *rand.Rand, key string) mixedCall {
	c := mixedCall{Op: "add", Key: key}
	switch n := random.IntN(200); {
	case n < 15:
		c.TimeoutMS = 1 + random.Int64N(300)
	case n < 30:
		c.CancelMS = 1 + random.Int64N(300)
	case n < 45:
		c.Options, c.refusal = map[string]int{"max": 0}, "out_of_bounds"
	case n < 50:
		c.Op, c.Value = "put", strings.Repeat("x", random.IntN(40_000)+1)
	case n < 51: // a member refuses the whole batch
		c.Options, c.refusal = map[string]int{"ttl": 0}, "bad_request"
	}
	return c
}

// check compares how a call has ended with how often it was applied.
func (c mixedCall) check(applied uint64) error {
	e, ok := c.failure, false
	switch {
	case c.refusal != "":
		ok = e != nil && e.Code == c.refusal && applied == 0
	case e == nil:
		ok = applied == 1
	case c.TimeoutMS+c.CancelMS > 0:
		ok = applied == 0 || applied == 1 && e.Outcome != "not_applied"
	}
	if !ok {
		return fmt.Errorf("%s of %s with %v ended with %#v, and was applied %d times", c.Op, c.Key, c.Options, e, applied)
	}
	return nil
}

// mixRound starts generated calls together, and returns them once all have ended.
func (w *world) mixRound(s *subject, random *rand.Rand) ([]mixedCall, error) {
	calls, together := make([]mixedCall, 1+random.IntN(80)), Command{Op: "together"}
	for i := range calls {
		calls[i] = generateCall(random, fmt.Sprint(s.name, "/", random.Uint64()))
		together.Calls = append(together.Calls, calls[i].Command)
	}
	state, err := s.Do(w.ctx, together)
	for i, failure := range state.Errors {
		calls[i].failure = failure
	}
	return calls, err
}

// mix makes rounds of calls from before a fault until after it, and then checks each call.
func (w *world) mix(endpoints []string, inject func() error) {
	const callers, roundsAfter = 3, 4
	seed := rand.Uint64()
	w.Logf("seed %d", seed)
	var (
		injected atomic.Bool
		mu       sync.Mutex // guards ended and rounds
		ended    []mixedCall
		rounds   = map[*subject]int{}
		group    errgroup.Group
	)
	for i, language := range []Language{TypeScript, Python} {
		w.startIdle(language, endpoints)
		s := w.subjects[i]
		for caller := range callers {
			group.Go(func() error {
				random := rand.New(rand.NewPCG(seed, uint64(caller)))
				for after := 0; after < roundsAfter; {
					if injected.Load() {
						after++
					}
					calls, err := w.mixRound(s, random)
					if err != nil {
						return err
					}
					mu.Lock()
					ended, rounds[s] = append(ended, calls...), rounds[s]+1
					mu.Unlock()
				}
				return nil
			})
		}
	}
	w.eventually("a round of each client", func() bool { mu.Lock(); defer mu.Unlock(); return len(rounds) == 2 })
	require.NoError(w, inject())
	injected.Store(true)
	require.NoError(w, group.Wait())

	group.SetLimit(64)
	for _, c := range ended {
		group.Go(func() error {
			item, err := w.admin.Get(w.ctx, c.Key)
			if err != nil && !errors.Is(err, client.ErrNotFound) {
				return err
			}
			return c.check(item.Version)
		})
	}
	require.NoError(w, group.Wait())
}

func TestMixedCallsWithAKilledLeader(t *testing.T) {
	w := newWorld(t, false)
	w.mix(w.endpoints(w.leader), func() error { return w.cluster.Kill(w.leader) })
}

func TestMixedCallsWithAPausedLeader(t *testing.T) {
	w := newWorld(t, false)
	w.mix(w.endpoints(w.followers[0]), func() error { return w.cluster.Pause(w.leader) })
}

// The member responds to each batch, but with a problem for every operation.
func TestMixedCallsAtAnIsolatedFollower(t *testing.T) {
	w := newWorld(t, true)
	w.mix(w.endpoints(w.followers[0]), func() error { return w.isolate(w.followers[0]) })
}

func TestMixedCallsWithLostResponses(t *testing.T) {
	w := newWorld(t, false)
	var repeats atomic.Int64
	w.mix([]string{w.loseResponses(&repeats).url}, func() error { return nil })
	require.Positive(t, repeats.Load())
}
