package httpapi

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
)

// waiting is a lock request that is waiting in the queue.
type waiting struct {
	cancel context.CancelFunc
	done   chan response // closed without a response if the caller has disconnected
}

// wait sends a lock request, and returns once it is the n-th in the queue.
func (d *door) wait(n int, name, document string, headers ...string) *waiting {
	d.t.Helper()
	ctx, cancel := context.WithCancel(d.t.Context())
	w := &waiting{cancel, make(chan response, 1)}
	req, err := http.NewRequestWithContext(ctx, "POST", "http://"+d.addr+"/v1/locks/"+name, strings.NewReader(document))
	require.NoError(d.t, err)
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		req.Header.Add(name, value)
	}
	go func() {
		defer close(w.done)
		resp, err := d.client.Do(req)
		if err == nil {
			w.done <- d.read("POST", resp)
		}
	}()
	d.t.Cleanup(func() {
		cancel()
		for range w.done {
		}
	})
	d.waitFor(name, n)
	return w
}

// waitFor waits until the queue has the given length.
func (d *door) waitFor(name string, n int) {
	d.t.Helper()
	require.Eventually(d.t, func() bool {
		info, _ := d.node.data.Lock(name, 1000)
		return len(info.Queue) == n
	}, waitAtMost, waitStep)
}

func (w *waiting) held(t testing.TB) lockJSON {
	t.Helper()
	r := <-w.done
	require.Equal(t, 200, r.status, r.body)
	var l lockJSON
	r.decode(t, &l)
	return l
}

// A waiter whose token was revoked gets neither the lock nor its state.
func TestLockWaiterWhoseAPITokenIsRevokedDoesNotGetTheLock(t *testing.T) {
	node := newSoloNode()
	d := openDoor(t, node, Config{})
	token := node.withToken(t, 1, &trivetpb.APIToken{Name: "svc", Rules: []*trivetpb.AccessRule{rule(access.Locks, "l", access.Write)}})
	first := d.lock("l", `{"owner":"A"}`)
	w := d.wait(1, "l", `{"wait":"30s","owner":"B"}`, token)
	node.revoke(t, token)
	d.release("l", first.Token)
	r := <-w.done
	require.Equal(t, 401, r.status, r.body)
	info, held := node.data.Lock("l", 1)
	require.False(t, held, "%v", info)
}

// First come, first served, with tokens that only grow.
func TestLockWaitersAreServedInArrivalOrder(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{MaxRequests: 4})
	a := d.lock("l", `{"owner":"A"}`)
	var queue []*waiting
	for i, owner := range []string{"B", "C", "D"} {
		queue = append(queue, d.wait(i+1, "l", `{"wait":"30s","ttl":"20s","owner":"`+owner+`"}`))
	}
	state := d.lockState("l")
	require.Equal(t, 3, state.Waiting)
	last, tokens := a.Token, []uint64{}
	for i, w := range state.Queue {
		require.Equal(t, lockStateJSON{Token: w.Token, Owner: string(rune('B' + i)), Remaining: "30s"}, w)
		require.Greater(t, w.Token, last)
		last = w.Token
		tokens = append(tokens, w.Token)
	}
	require.EqualValues(t, 0, d.srv.inFlight.Used(), "those who wait are counted by themselves")
	require.EqualValues(t, 3, d.srv.lockWaits.Used())

	d.release("l", a.Token)
	b := queue[0].held(t)
	require.Equal(t, tokens[0], b.Token)
	require.Equal(t, "20s", b.TTL)
	require.Equal(t, "B", b.Owner)
	d.node.advance(t, 20*time.Second) // B never renews its lock
	c := queue[1].held(t)
	require.Equal(t, tokens[1], c.Token)
	d.do("DELETE", "/v1/leases/"+itoa(int(c.Lease)), "")
	require.Equal(t, tokens[2], queue[2].held(t).Token)
	require.EqualValues(t, 0, d.srv.lockWaits.Used())
}

// The shown part of a queue is bounded, its length is not.
func TestLongLockQueuesAreTruncatedInResponses(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	d.lock("l", "")
	for range shownWaiters + 5 {
		_, err := d.node.apply([]*trivetpb.Command{{Command: &trivetpb.Command_LockAcquire{LockAcquire: &trivetpb.LockAcquire{Name: []byte("l"), TtlMs: 5000, WaitMs: 5000}}}}, nil)
		require.NoError(t, err)
	}
	state := d.lockState("l")
	require.Len(t, state.Queue, shownWaiters)
	require.Equal(t, shownWaiters+5, state.Waiting)
}

// A wait ends at the request's deadline or on the replicated clock, whichever is first.
func TestLockWaitTimesOutByTheLocalOrTheReplicatedClock(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	a := d.lock("l", `{"ttl":"1m","owner":"A"}`)
	p := d.do("POST", "/v1/locks/l", `{"wait":"20ms"}`).requireProblem(t, trivetpb.Code_LOCKED)
	require.Equal(t, holderJSON{a.Token, a.Lease, "A", "1m0s"}, *p.Holder)
	require.Equal(t, "not_applied", p.Outcome)
	d.waitFor("l", 0)

	w := d.wait(1, "l", `{"wait":"30s"}`)
	d.node.advance(t, 30*time.Second)
	r := <-w.done
	p = r.requireProblem(t, trivetpb.Code_LOCKED)
	require.Equal(t, a.Token, p.Holder.Token)
}

// onCancel runs a hook before a cancellation is applied.
func (n *soloNode) onCancel(f func() *trivetpb.Problem) {
	n.onPropose = func(_ context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
		if commands[0].GetLockCancel() != nil {
			if p := f(); p != nil {
				return []*trivetpb.Result{{Problem: p}}, nil
			}
		}
		return n.apply(commands, nil)
	}
}

// If the lock is granted just as the wait ends, the result of the cancellation decides.
func TestLockGrantedAsTheWaitTimesOutIsReturnedIfStillHeld(t *testing.T) {
	node := newSoloNode()
	d := openDoor(t, node, Config{})
	a := d.lock("l", "")
	node.onCancel(func() *trivetpb.Problem {
		_, err := node.apply([]*trivetpb.Command{{Command: &trivetpb.Command_LockRelease{LockRelease: &trivetpb.LockRelease{Name: []byte("l"), Token: a.Token}}}}, nil)
		require.NoError(t, err)
		return nil
	})
	// The grant must become visible only through the cancellation's result.
	b := d.lock("l", `{"wait":"20ms"}`)
	require.Greater(t, b.Token, a.Token)
	require.Equal(t, b.Token, d.lockState("l").Holder.Token)

	// The lock was granted and lost again.
	node.onCancel(func() *trivetpb.Problem {
		node.advance(t, time.Minute)
		return nil
	})
	p := d.do("POST", "/v1/locks/l", `{"wait":"20ms","ttl":"1s"}`).requireProblem(t, trivetpb.Code_LOCKED)
	require.Nil(t, p.Holder)
	require.Nil(t, d.lockState("l").Holder)
}

// If the cancellation cannot be committed, the outcome is unknown.
func TestAFailedLockCancellationLeavesTheOutcomeUnknown(t *testing.T) {
	node := newSoloNode()
	d := openDoor(t, node, Config{})
	d.lock("l", "")
	node.onCancel(func() *trivetpb.Problem { return &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER} })
	p := d.do("POST", "/v1/locks/l", `{"wait":"20ms"}`).requireProblem(t, trivetpb.Code_TIMEOUT)
	require.Equal(t, "unknown", p.Outcome)
	require.Contains(t, p.Detail, "no_leader")
}

// A disconnected caller leaves the queue, unless it has an identity.
func TestDisconnectedLockWaiterStaysQueuedOnlyIfItsRequestIsIdempotent(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	a := d.lock("l", `{"ttl":"1h"}`)
	w := d.wait(1, "l", `{"wait":"30s"}`)
	w.cancel()
	d.waitFor("l", 0)

	for _, header := range []string{"Idempotency-Key: k", d.session() + ";seq=1"} {
		w = d.wait(1, "l", `{"wait":"30s"}`, header)
		token := d.lockState("l").Queue[0].Token
		w.cancel()
		<-w.done
		require.Eventually(t, func() bool { return d.srv.lockWaits.Used() == 0 }, waitAtMost, waitStep)
		require.Equal(t, token, d.lockState("l").Queue[0].Token, "its place is kept")
		// A retry on any member finds its place again.
		again := d.wait(1, "l", `{"wait":"30s"}`, header)
		require.Equal(t, 1, d.lockState("l").Waiting)
		d.release("l", a.Token)
		r := <-again.done
		require.Equal(t, 200, r.status, r.body)
		require.Equal(t, "true", r.header.Get("Trivet-Replayed"))
		var l lockJSON
		r.decode(t, &l)
		require.Equal(t, token, l.Token)
		// Retry again while the lock is held, and after it was released.
		r = d.do("POST", "/v1/locks/l", `{"wait":"30s"}`, header)
		require.Equal(t, 200, r.status, r.body)
		require.Contains(t, r.body, `"token":`+itoa(int(token)))
		d.do("POST", "/v1/locks/l", `{"wait":"31s"}`, "Idempotency-Key: k").requireProblem(t, trivetpb.Code_IDEMPOTENCY_KEY_REUSED)
		d.release("l", token)
		r = d.do("POST", "/v1/locks/l", `{"wait":"30s"}`, header)
		r.requireProblem(t, trivetpb.Code_LOCKED)
		require.Equal(t, "true", r.header.Get("Trivet-Replayed"))
		a = d.lock("l", `{"ttl":"1h"}`)
	}
}

// session opens a session and returns the beginning of its header.
func (d *door) session() string {
	d.t.Helper()
	var s struct {
		Session uint64
		TTL     string
	}
	d.do("POST", "/v1/sessions", "").decode(d.t, &s)
	return "Trivet-Session: " + itoa(int(s.Session))
}

// A lock granted to a disconnected caller is released.
func TestALockGrantedToADisconnectedCallerIsReleased(t *testing.T) {
	for name, document := range map[string]string{"at once": "", "after a wait": `{"wait":"30s"}`} {
		for _, header := range []string{"", "Idempotency-Key: k"} {
			t.Run(name+" "+header, func(t *testing.T) {
				node := newSoloNode()
				proposed, goOn, cancelled := make(chan struct{}), make(chan struct{}), make(chan struct{}, 2)
				node.onPropose = func(ctx context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
					if commands[0].GetLockAcquire() != nil {
						close(proposed)
						<-goOn
						results, err := node.apply(commands, nil)
						if ctx.Err() != nil { // the command is applied, but the caller gets no result
							return nil, ctx.Err()
						}
						return results, err
					}
					defer func() {
						if commands[0].GetLockCancel() != nil {
							cancelled <- struct{}{}
						}
					}()
					return node.apply(commands, nil)
				}
				d := openDoor(t, node, Config{})
				if document != "" {
					_, err := node.apply([]*trivetpb.Command{{Command: &trivetpb.Command_LockAcquire{LockAcquire: &trivetpb.LockAcquire{Name: []byte("l"), TtlMs: 3_600_000}}}}, nil)
					require.NoError(t, err)
				}
				ctx, goAway := context.WithCancel(t.Context())
				req := httptest.NewRequestWithContext(ctx, "POST", "/v1/locks/l", strings.NewReader(document))
				if header != "" {
					req.Header.Set("Idempotency-Key", "k")
				}
				served := make(chan struct{})
				go func() {
					defer close(served)
					d.srv.ServeHTTP(httptest.NewRecorder(), req)
				}()
				<-proposed
				goAway()
				close(goOn)
				<-served
				require.EqualValues(t, 0, d.srv.inFlight.Used()+d.srv.lockWaits.Used())
				info, _ := node.data.Lock("l", 10)
				mine := len(info.Queue) == 1 || (document == "" && info.Holder != nil)
				require.Equal(t, header != "", mine)
				require.Len(t, cancelled, map[bool]int{true: 1, false: 0}[header == ""])
			})
		}
	}
}

// A stopping member ends its lock waits. Those with an identity keep their place.
func TestLockWaitsEndWhenTheServerStops(t *testing.T) {
	for _, header := range []string{"", "Idempotency-Key: k"} {
		node := newSoloNode()
		d := openDoor(t, node, Config{})
		a := d.lock("l", `{"ttl":"1h"}`)
		headers := []string{}
		if header != "" {
			headers = append(headers, header)
		}
		w := d.wait(1, "l", `{"wait":"30s"}`, headers...)
		d.shutDown()
		r := <-w.done
		if header == "" {
			p := r.requireProblem(t, trivetpb.Code_DRAINING)
			require.Equal(t, "not_applied", p.Outcome)
			d.waitFor("l", 0)
			continue
		}
		p := r.requireProblem(t, trivetpb.Code_TIMEOUT)
		require.Equal(t, "unknown", p.Outcome)
		d.waitFor("l", 1)
		other := openDoor(t, node, Config{})
		again := other.wait(1, "l", `{"wait":"30s"}`, header)
		other.release("l", a.Token)
		require.Greater(t, again.held(t).Token, a.Token)
	}
	// A waiter whose cancellation cannot be committed.
	node := newSoloNode()
	d := openDoor(t, node, Config{})
	d.lock("l", `{"ttl":"1h"}`)
	node.onCancel(func() *trivetpb.Problem { return &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Unknown: true} })
	w := d.wait(1, "l", `{"wait":"30s"}`)
	d.shutDown()
	r := <-w.done
	require.Equal(t, "unknown", r.requireProblem(t, trivetpb.Code_TIMEOUT).Outcome)
}

// A failed member ends them too, but cannot dequeue them.
func TestLockWaitsEndWhenTheMemberFails(t *testing.T) {
	for _, header := range []string{"", "Idempotency-Key: k"} {
		node := newSoloNode()
		d := openDoor(t, node, Config{})
		d.lock("l", `{"ttl":"1h"}`)
		headers := []string{}
		if header != "" {
			headers = append(headers, header)
		}
		w := d.wait(1, "l", `{"wait":"30s"}`, headers...)
		node.stop()
		r := <-w.done
		require.Equal(t, "unknown", r.requireProblem(t, trivetpb.Code_TIMEOUT).Outcome)
	}
}

// Lock waits have their own limit, and take no slots from other requests.
func TestLockWaitsHaveTheirOwnLimit(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{MaxLockWaits: 1, MaxRequests: 1})
	a := d.lock("l", "")
	w := d.wait(1, "l", `{"wait":"30s"}`)
	p := d.do("POST", "/v1/locks/l", `{"wait":"30s"}`).requireProblem(t, trivetpb.Code_OVERLOADED)
	require.Equal(t, "not_applied", p.Outcome)
	require.Equal(t, 1, d.lockState("l").Waiting)
	d.do("POST", "/v1/locks/l", "").requireProblem(t, trivetpb.Code_LOCKED)
	d.lock("other", "")
	d.release("l", a.Token)
	w.held(t)
	require.Eventually(t, func() bool { return d.srv.lockWaits.Used() == 0 }, waitAtMost, waitStep)
	require.EqualValues(t, 0, d.srv.inFlight.Used())
}

// shutDown stops the server, which must not wait for lock waiters.
func (d *door) shutDown() {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.t.Context(), waitAtMost)
	defer cancel()
	require.NoError(d.t, d.srv.Shutdown(ctx))
}

// A request that continues another takes its place.
func TestLockRequestWithContinuesKeepsTheEarlierQueuePosition(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	a := d.lock("l", "")
	first := d.wait(1, "l", `{"wait":"30s"}`, "Idempotency-Key: k1")
	d.wait(2, "l", `{"wait":"1h"}`)
	next := `{"wait":"40s","continues":"k1"}`
	d.do("POST", "/v1/locks/l", `{"continues":"k1"}`).requireProblem(t, trivetpb.Code_BAD_REQUEST)
	d.do("POST", "/v1/locks/l", `{"wait":"1s","continues":"not one"}`).requireProblem(t, trivetpb.Code_BAD_REQUEST)
	first.cancel()
	for range first.done {
	}
	place := d.lockState("l").Queue[0].Token
	again := d.wait(2, "l", next, "Idempotency-Key: k2")
	require.Eventually(t, func() bool { return d.lockState("l").Queue[0].Remaining == "40s" }, waitAtMost, waitStep)
	d.release("l", a.Token)
	require.Equal(t, place, again.held(t).Token)
}

// The end of a request does not end the wait of the one that has taken over its place.
func TestAContinuedLockWaitOutlivesTheEarlierRequest(t *testing.T) {
	node := newSoloNode()
	goneOn := make(chan struct{})
	node.onPropose = func(ctx context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
		if commands[0].GetLockCancel() != nil {
			select {
			case <-goneOn:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		return node.apply(commands, nil)
	}
	d := openDoor(t, node, Config{})
	a := d.lock("l", "")
	first := d.wait(1, "l", `{"wait":"20ms"}`, "Idempotency-Key: k1")
	place := d.lockState("l").Queue[0].Token
	second := d.wait(1, "l", `{"wait":"1h","continues":"k1"}`, "Idempotency-Key: k2")
	require.Eventually(t, func() bool { return d.lockState("l").Queue[0].Remaining == "1h0m0s" }, waitAtMost, waitStep)
	close(goneOn)
	r := <-first.done
	r.requireProblem(t, trivetpb.Code_LOCKED)
	require.Equal(t, 1, d.lockState("l").Waiting)
	d.release("l", a.Token)
	require.Equal(t, place, second.held(t).Token)
}
