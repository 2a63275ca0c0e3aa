package blackbox

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/trivettest"
)

// rejoinLink is a transport that can lose a join or its response, and then fail all requests.
type rejoinLink struct {
	next      http.RoundTripper
	applyJoin bool // whether the lost join reaches the cluster
	state     atomic.Int32
}

const (
	linkUp = iota
	linkLosesJoin
	linkDown
	linkUnauthenticated
)

func (l *rejoinLink) RoundTrip(r *http.Request) (*http.Response, error) {
	switch l.state.Load() {
	case linkLosesJoin:
		if r.Method != http.MethodPut || r.Header.Get("Idempotency-Key") == "" {
			break
		}
		l.state.Store(linkDown)
		if l.applyJoin {
			if response, err := l.next.RoundTrip(r); err == nil {
				_ = response.Body.Close()
			}
		}
		return nil, errors.New("connection reset")
	case linkDown:
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.EHOSTUNREACH}
	case linkUnauthenticated:
		const body = `{"status":401,"detail":"the token has expired","code":"unauthenticated","outcome":"not_applied","retryable":false}`
		return &http.Response{
			StatusCode: http.StatusUnauthorized, Header: http.Header{"Content-Type": {"application/problem+json"}},
			Body: io.NopCloser(strings.NewReader(body)), Request: r,
		}, nil
	}
	return l.next.RoundTrip(r)
}

// withUnansweredRejoin calls f with an instance whose link went down during a rejoin, which was applied or not.
func withUnansweredRejoin(t *testing.T, applied bool, f func(*testing.T, *client.Pool, *client.PoolMember, *rejoinLink)) {
	longtest.Skip(t)
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		p := pool(t, open(t, cluster.Config()), client.PoolSettings{Partitions: 4, TTL: time.Minute, Handover: 3 * time.Second})
		link := &rejoinLink{next: cluster.Transport(), applyJoin: applied}
		one := joined(t, open(t, client.Config{Endpoints: cluster.Endpoints(), Transport: link}).Pool("b"), 1)
		link.state.Store(linkLosesJoin)
		require.NoError(t, p.Remove(t.Context(), one.ID()))
		time.Sleep(10 * time.Second) // virtual time
		require.EqualValues(t, linkDown, link.state.Load())
		require.Zero(t, one.Token())
		require.Equal(t, applied, len(instanceTokens(t, p)) == 1)
		f(t, p, one, link)
	}, trivettest.Nodes(1))
}

func instanceTokens(t *testing.T, p *client.Pool) (tokens []uint64) {
	t.Helper()
	status, err := p.Describe(t.Context())
	require.NoError(t, err)
	for _, in := range status.Instances {
		tokens = append(tokens, in.Token)
	}
	return tokens
}

var rejoinOutcomes = map[string]bool{"applied": true, "not applied": false}

func TestAnUnansweredRejoinDoesNotDisplaceASuccessor(t *testing.T) {
	for outcome, applied := range rejoinOutcomes {
		for name, id := range map[string]string{"same ID": "i1", "another ID": "i2"} {
			t.Run(outcome+", "+name, func(t *testing.T) {
				withUnansweredRejoin(t, applied, func(t *testing.T, p *client.Pool, one *client.PoolMember, link *rejoinLink) {
					two, err := p.Join(t.Context(), client.Instance{Address: one.Address(), ID: id})
					require.NoError(t, err)
					token := two.Token()
					link.state.Store(linkUp)
					time.Sleep(10 * time.Second) // virtual time
					require.Equal(t, []uint64{token}, instanceTokens(t, p))
					require.ErrorIs(t, context.Cause(one.Context()), client.ErrPoolConflict)
				})
			})
		}
	}
}

func TestAnUnansweredRejoinSurvivesAnExpiredToken(t *testing.T) {
	for outcome, applied := range rejoinOutcomes {
		t.Run(outcome, func(t *testing.T) {
			withUnansweredRejoin(t, applied, func(t *testing.T, p *client.Pool, one *client.PoolMember, link *rejoinLink) {
				link.state.Store(linkUnauthenticated)
				time.Sleep(10 * time.Second) // virtual time
				link.state.Store(linkUp)
				time.Sleep(10 * time.Second) // virtual time
				require.NoError(t, context.Cause(one.Context()))
				require.Equal(t, []uint64{one.Token()}, instanceTokens(t, p))
				require.Equal(t, []int{4}, owners(t, partitionKeys(4), one))
			})
		})
	}
}

func TestDrainAndLeaveCoverAnUnansweredRejoin(t *testing.T) {
	t.Run("drain", func(t *testing.T) {
		withUnansweredRejoin(t, true, func(t *testing.T, p *client.Pool, one *client.PoolMember, link *rejoinLink) {
			time.AfterFunc(time.Millisecond, func() { link.state.Store(linkUp) })
			require.NoError(t, one.Drain(t.Context()))
			status, err := p.Describe(t.Context())
			require.NoError(t, err)
			require.NotEqual(t, client.InstanceReady, status.Instances[0].State)
			require.NoError(t, one.Leave(t.Context()))
			require.Empty(t, instanceTokens(t, p))
		})
	})
	t.Run("leave with a canceled context", func(t *testing.T) {
		withUnansweredRejoin(t, true, func(t *testing.T, p *client.Pool, one *client.PoolMember, link *rejoinLink) {
			time.AfterFunc(time.Millisecond, func() { link.state.Store(linkUp) })
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			_ = one.Leave(ctx) // it cannot drain
			require.Empty(t, instanceTokens(t, p))
			require.Equal(t, []int{0}, owners(t, partitionKeys(4), one))
		})
	})
	for outcome, applied := range rejoinOutcomes {
		t.Run("a successor stays, "+outcome, func(t *testing.T) {
			withUnansweredRejoin(t, applied, func(t *testing.T, p *client.Pool, one *client.PoolMember, link *rejoinLink) {
				two := joined(t, p, 1)
				token := two.Token()
				time.AfterFunc(time.Millisecond, func() { link.state.Store(linkUp) })
				require.NoError(t, one.Leave(t.Context()))
				time.Sleep(time.Second) // virtual time
				require.Equal(t, []uint64{token}, instanceTokens(t, p))
				require.False(t, two.Drained())
			})
		})
	}
}

func TestADrainThatOutlastsLeaveAcquiresNoPartitions(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		p := pool(t, open(t, cluster.Config()), client.PoolSettings{Partitions: 4, TTL: time.Minute, Handover: time.Minute})
		link := &rejoinLink{next: cluster.Transport(), applyJoin: true}
		one := joined(t, open(t, client.Config{Endpoints: cluster.Endpoints(), Transport: link}).Pool("b"), 1)
		link.state.Store(linkLosesJoin)
		require.NoError(t, p.Remove(t.Context(), one.ID()))
		time.Sleep(time.Second) // virtual time
		require.EqualValues(t, linkDown, link.state.Load())

		drained := make(chan error)
		go func() { drained <- one.Drain(t.Context()) }()
		time.Sleep(time.Second) // virtual time
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.Error(t, one.Leave(ctx))
		link.state.Store(linkUp)
		require.NoError(t, <-drained)
		for _, key := range partitionKeys(4) {
			_, owned := one.Owner(t.Context(), key)
			require.False(t, owned)
		}
	}, trivettest.Nodes(1))
}
