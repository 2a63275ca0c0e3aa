package blackbox

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/trivetpb"
)

// script is a Transport for virtual time, in which one function responds for all members.
type script struct {
	mu      sync.Mutex
	start   time.Time
	asked   []string // such as "GET n1", without discovery, health checks and sessions; see methodOf
	at      []time.Duration
	respond func(r *http.Request, nth int) (*http.Response, error)
	// sessions passes session requests to that function too.
	sessions bool
	// plain makes writes go without a session.
	plain bool
	// members responds to discovery. If it is nil, discovery fails.
	members func(host string) string
}

func (s *script) RoundTrip(r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	if r.URL.Path == "/v1/cluster" {
		members := s.members
		s.mu.Unlock()
		if members == nil {
			return nil, errors.New("nobody tells")
		}
		return response(r, 200, "application/json", members(r.URL.Host)), nil
	}
	if r.URL.Path == "/readyz" { // a silent stream must not make its client leave a node that serves
		s.mu.Unlock()
		return response(r, 200, "text/plain", "ready"), nil
	}
	if strings.HasPrefix(r.URL.Path, "/v1/sessions") && !s.sessions {
		s.mu.Unlock()
		return agreeable(r), nil
	}
	if s.start.IsZero() {
		s.start = time.Now()
	}
	s.asked = append(s.asked, methodOf(r)+" "+r.URL.Host)
	s.at = append(s.at, time.Since(s.start))
	nth := len(s.asked)
	respond := s.respond
	s.mu.Unlock()
	if r.Body != nil {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
	}
	return respond(r, nth)
}

// now replaces the function that responds to requests.
func (s *script) now(respond func(r *http.Request, nth int) (*http.Response, error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.respond = respond
}

// count returns how many requests have come.
func (s *script) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.asked)
}

func response(r *http.Request, status int, mediaType, body string) *http.Response {
	return &http.Response{
		StatusCode: status, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Request: r,
		Header:        http.Header{"Content-Type": {mediaType}},
		ContentLength: int64(len(body)), Body: io.NopCloser(strings.NewReader(body)),
	}
}

// refusal returns a problem in the form in which a node sends it.
func refusal(r *http.Request, status int, code, retryAfter string) (*http.Response, error) {
	resp := response(r, status, "application/problem+json",
		fmt.Sprintf(`{"code":%q,"outcome":"not_applied","retryable":%v,"detail":"it is so"}`, code, retryable(code, status)))
	if retryAfter != "" {
		resp.Header.Set("Retry-After", retryAfter)
	}
	return resp, nil
}

// retryable returns what the server says about a code that it sends with this status.
func retryable(name string, status int) bool {
	for number := range trivetpb.Code_name {
		if info := trivetpb.Code(number).Info(); info.Name == name && info.Status == status {
			return info.Retryable
		}
	}
	panic(fmt.Sprintf("no server answers %d %s", status, name))
}

func done(r *http.Request) (*http.Response, error) {
	if resp := agreeable(r); resp != nil {
		return resp, nil
	}
	if r.Method == http.MethodGet {
		resp := response(r, 200, "application/octet-stream", "v")
		resp.Header["Etag"] = []string{`"5"`}
		for _, h := range []string{"Trivet-Create-Revision", "Trivet-Version", "Trivet-Lease"} {
			resp.Header.Set(h, "1")
		}
		return resp, nil
	}
	return response(r, 200, "application/json", putBody), nil
}

func (s *script) open(t *testing.T, hosts ...string) *client.Client {
	t.Helper()
	var urls []string
	for _, h := range hosts {
		urls = append(urls, "http://"+h)
	}
	c, err := client.Open(t.Context(), client.Config{Endpoints: urls, Transport: s, DisableDiscovery: s.members == nil, DisableSessions: s.plain})
	require.NoError(t, err)
	return c
}

func TestOverloadedMemberIsRetriedAfterRetryAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &script{respond: func(r *http.Request, nth int) (*http.Response, error) {
			if nth < 3 {
				return refusal(r, 429, "overloaded", "2")
			}
			return done(r)
		}}
		c := s.open(t, "n1", "n2")
		defer c.Close()
		_, err := c.Put(t.Context(), "k", nil)
		require.NoError(t, err)
		require.Len(t, s.asked, 3)
		for i := range 2 {
			waited := s.at[i+1] - s.at[i]
			require.GreaterOrEqual(t, waited, 2*time.Second)
			require.LessOrEqual(t, waited, 3*time.Second)
		}

		// Another node may be less busy, so a read is tried there.
		s.asked, s.at = nil, nil
		s.respond = func(r *http.Request, nth int) (*http.Response, error) {
			if nth == 1 {
				return refusal(r, 429, "overloaded", "2")
			}
			return done(r)
		}
		_, err = c.Get(t.Context(), "k")
		require.NoError(t, err)
		require.Equal(t, s.at[0], s.at[1])

		// If the time that the node asked for is longer than the call has, the call fails at once.
		s.respond = func(r *http.Request, nth int) (*http.Response, error) { return refusal(r, 429, "overloaded", "2") }
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		_, err = c.Put(ctx, "k", nil)
		requireError(t, err, client.NotApplied, client.ErrOverloaded, client.ErrUnavailable)
		require.Zero(t, time.Since(began))
	})
}

// Without a quorum, the error reports the missing leader, not the dead members.
func TestErrorReportsAMissingLeaderRatherThanADeadMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &script{respond: func(r *http.Request, nth int) (*http.Response, error) {
			if r.URL.Host == "n1" {
				return refusal(r, 503, "no_leader", "1")
			}
			return nil, &net.OpError{Op: "dial", Err: errors.New("connection refused")}
		}}
		c := s.open(t, "n1", "n2", "n3")
		defer c.Close()
		_, read := c.Get(t.Context(), "k")
		_, written := c.Put(t.Context(), "k", nil)
		for _, err := range []error{read, written} {
			requireError(t, err, client.NotApplied, client.ErrNoLeader, context.DeadlineExceeded)
			require.ErrorContains(t, err, "no_leader: it is so")
		}
	})
}

func TestRetriesBackOffExponentiallyUpToACapUntilTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &script{respond: func(r *http.Request, nth int) (*http.Response, error) {
			return refusal(r, 503, "no_leader", "1")
		}}
		c := s.open(t, "n1", "n2", "n3")
		defer c.Close()
		_, err := c.Put(t.Context(), "k", nil)
		require.Equal(t, "timeout", requireError(t, err, client.NotApplied, client.ErrNoLeader, context.DeadlineExceeded).Code)
		require.ErrorContains(t, err, "no_leader: it is so")
		require.Equal(t, 10*time.Second, time.Since(s.start), "the default timeout")
		for i := range s.at {
			switch {
			case i%3 != 0:
				require.Equal(t, s.at[i-1], s.at[i], "within a round nobody waits")
			case i > 0:
				pause := s.at[i] - s.at[i-1]
				require.LessOrEqual(t, pause, 500*time.Millisecond)
				if round := i / 3; round < 6 {
					require.GreaterOrEqual(t, pause, 10*time.Millisecond<<(round-1)/2)
					require.LessOrEqual(t, pause, 10*time.Millisecond<<(round-1))
				}
			}
		}
		require.Less(t, len(s.asked), 3*60)
	})
}

// A member accepts requests but hangs. A read is only delayed; the outcome of a write without a session is
// unknown.
func TestReadFailsOverFromAHungMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &script{}
		s.respond = func(r *http.Request, nth int) (*http.Response, error) {
			if r.URL.Host == "n1" {
				<-r.Context().Done()
				return nil, r.Context().Err()
			}
			return done(r)
		}
		c := s.open(t, "n1", "n2")
		defer c.Close()
		_, err := c.Get(t.Context(), "k")
		require.NoError(t, err)
		require.Equal(t, []string{"GET n1", "GET n2"}, s.asked)
		require.Equal(t, time.Second, s.at[1])
		// For a while it is no longer the first to be asked.
		_, err = c.Get(t.Context(), "k")
		require.NoError(t, err)
		_, err = c.Get(t.Context(), "k")
		require.NoError(t, err)
		require.Equal(t, []string{"GET n2", "GET n2"}, s.asked[2:])

		time.Sleep(2 * time.Second) // virtual time
		s.plain = true
		one := s.open(t, "n1")
		defer one.Close()
		began := time.Now()
		_, err = one.Put(t.Context(), "k", []byte("v"))
		requireError(t, err, client.Unknown, client.ErrUnavailable, context.DeadlineExceeded)
		require.Equal(t, 10*time.Second, time.Since(began))
	})
}

// The member's timeout must end before the caller's deadline.
func TestServerTimeoutIsShorterThanTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var timeout string
		s := &script{respond: func(r *http.Request, nth int) (*http.Response, error) {
			timeout = r.URL.Query().Get("timeout")
			return done(r)
		}}
		c := s.open(t, "n1")
		defer c.Close()
		s.plain = true
		plain := s.open(t, "n1")
		defer plain.Close()
		for _, tt := range []struct {
			given time.Duration
			put   string
			get   string
		}{
			{0, "9900ms", "900ms"},
			{time.Second, "900ms", "180ms"}, // its latency is known now
			{100 * time.Millisecond, "90ms", "90ms"},
			{time.Millisecond, "1ms", "1ms"},
			{time.Hour, "60000ms", "180ms"},
		} {
			ctx, cancel := t.Context(), context.CancelFunc(func() {})
			if tt.given != 0 {
				ctx, cancel = context.WithTimeout(ctx, tt.given)
			}
			_, err := plain.Put(ctx, "k", nil)
			require.NoError(t, err)
			require.Equal(t, tt.put, timeout, "%v, of a write that is sent once", tt.given)
			_, err = c.Put(ctx, "k", nil)
			require.NoError(t, err)
			require.Equal(t, tt.get, timeout, tt.given)
			_, err = c.Get(ctx, "k")
			require.NoError(t, err)
			require.Equal(t, tt.get, timeout, tt.given)
			cancel()
		}
	})
}

// With a Transport of the caller's, only a failure to dial proves that nothing was sent.
func TestOnlyDialErrorsOfATransportProveThatNothingWasSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, tt := range []struct {
			err     error
			outcome client.Outcome
			sent    int
		}{
			{&net.OpError{Op: "dial", Err: errors.New("refused")}, client.NotApplied, 2},
			{&net.OpError{Op: "write", Err: errors.New("broken pipe")}, client.Unknown, 1},
			{io.ErrUnexpectedEOF, client.Unknown, 1},
			{nil, client.Unknown, 1}, // neither response nor error
		} {
			s := &script{plain: true, respond: func(*http.Request, int) (*http.Response, error) { return nil, tt.err }}
			c := s.open(t, "n1")
			_, err := c.Put(t.Context(), "k", nil)
			requireError(t, err, tt.outcome, client.ErrUnavailable)
			require.GreaterOrEqual(t, len(s.asked), tt.sent)
			if tt.sent == 1 {
				require.Len(t, s.asked, 1)
			}
			c.Close()
		}
	})
}

func cluster(leader string, hosts ...string) string {
	var members []string
	for _, h := range hosts {
		members = append(members, fmt.Sprintf(`{"id":%q,"api":%q,"healthy":true,"leader":%v}`, h, h, h == leader))
	}
	return fmt.Sprintf(`{"cluster":"c1","leader":%q,"term":1,"members":[%s]}`, leader, strings.Join(members, ","))
}

// Writes go to the leader, reads to all nodes in turn. A new leader is found after a failure, and
// without one after a while.
func TestClientRediscoversMembersAndTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		doc := cluster("n2", "n1", "n2", "n3")
		tell := func(text string) { mu.Lock(); doc = text; mu.Unlock() }
		s := &script{
			members: func(string) string { mu.Lock(); defer mu.Unlock(); return doc },
			respond: func(r *http.Request, _ int) (*http.Response, error) { return done(r) },
		}
		c := s.open(t, "seed")
		defer c.Close()
		put := func() string {
			_, err := c.Put(t.Context(), "k", nil)
			require.NoError(t, err)
			synctest.Wait()
			return s.asked[len(s.asked)-1]
		}
		// The write does not wait for discovery, which may have ended when the session is open.
		require.Contains(t, []string{"PUT seed", "PUT n2"}, put())
		require.Equal(t, "PUT n2", put())
		seen := map[string]int{}
		for range 9 {
			_, err := c.Get(t.Context(), "k")
			require.NoError(t, err)
			seen[s.asked[len(s.asked)-1]]++
		}
		for _, n := range []string{"GET n1", "GET n2", "GET n3"} {
			require.Equal(t, 3, seen[n])
		}

		// A new leader, without any failure.
		tell(cluster("n3", "n1", "n2", "n3"))
		require.Equal(t, "PUT n2", put())
		time.Sleep(11 * time.Second) // virtual time
		put()
		require.Equal(t, "PUT n3", put())

		// The leader is gone. The call that finds out goes to another node, and later calls know
		// the new leader.
		tell(cluster("n1", "n1", "n2"))
		s.respond = func(r *http.Request, _ int) (*http.Response, error) {
			if r.URL.Host == "n3" {
				return nil, &net.OpError{Op: "dial", Err: errors.New("refused")}
			}
			return done(r)
		}
		time.Sleep(time.Second) // longer than the pause between two discovery rounds
		require.NotEqual(t, "PUT n3", put())
		require.Equal(t, "PUT n1", put())

		// All members are gone: the endpoints are the last resort.
		s.respond = func(r *http.Request, _ int) (*http.Response, error) {
			if r.URL.Host != "seed" {
				return nil, &net.OpError{Op: "dial", Err: errors.New("refused")}
			}
			return done(r)
		}
		require.Equal(t, "PUT seed", put())

		// The members of another cluster are ignored.
		tell(strings.Replace(cluster("x1", "x1"), `"c1"`, `"c2"`, 1))
		time.Sleep(11 * time.Second)
		put()
		require.Equal(t, "PUT seed", put())
	})
}

// A Transport may keep reading the body after it has responded. It must not see the caller's value then, which
// the caller may have changed.
func TestAValueIsNotReadAfterItsPutHasReturned(t *testing.T) {
	var body io.Reader
	s := transportFunc(func(r *http.Request) (*http.Response, error) {
		body = r.Body
		return done(r)
	})
	c := open(t, client.Config{Transport: s, DisableDiscovery: true})
	_, err := c.Put(t.Context(), "k", []byte("mine"))
	require.NoError(t, err)
	rest, err := io.ReadAll(body)
	require.NoError(t, err)
	require.Empty(t, rest)
}

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }
