package blackbox

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// requestKinds lists requests, and whether a handover waits for them.
var requestKinds = []struct {
	name, method string
	header       http.Header
	awaited      bool
}{
	{"WebSocket", "GET", http.Header{"Upgrade": {"websocket"}}, false},
	{"event stream", "GET", http.Header{"Accept": {"text/event-stream"}}, false},
	{"plain", "GET", http.Header{}, true},
	{"offer of h2c", "POST", http.Header{"Upgrade": {"h2c"}}, true},
	{"offer of TLS", "GET", http.Header{"Upgrade": {"TLS/1.2"}}, true},
	{"write with a streamed response", "POST", http.Header{"Accept": {"text/event-stream"}}, true},
}

// movesSoon drains the owner of key k, and reports whether the key has moved well before the handover time ends.
func movesSoon(t *testing.T, p *client.Pool, owner *client.PoolMember) bool {
	_, err := p.Drain(t.Context(), owner.ID(), 0)
	require.NoError(t, err)
	time.Sleep(2 * time.Second) // virtual time
	now, err := p.Owner(t.Context(), "k")
	require.NoError(t, err)
	return now.Instance != owner.ID()
}

func TestRouteEndsLongConnectionsWhenTheirPartitionMoves(t *testing.T) {
	for _, kind := range requestKinds {
		t.Run(kind.name, func(t *testing.T) {
			withNetwork(t, client.PoolSettings{Partitions: 1}, func(t *testing.T, _ *trivettest.Cluster, p *client.Pool, _ *pipeNetwork) {
				one, _ := joined(t, p, 1), joined(t, p, 2)
				serving, finish := make(chan *client.Ownership), make(chan struct{})
				defer close(finish)
				route := one.Route(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
					serving <- client.OwnershipOf(r.Context())
					<-finish // not even a handler that ignores its context delays the handover
				}), func(*http.Request) string { return "k" })
				r := httptest.NewRequest(kind.method, "/", nil)
				r.Header = kind.header
				go route.ServeHTTP(httptest.NewRecorder(), r)
				own := <-serving

				time.Sleep(15 * time.Second) // virtual time
				require.NoError(t, own.Context().Err())
				require.False(t, isClosed(own.Moving()))

				require.Equal(t, !kind.awaited, movesSoon(t, p, one))
				require.True(t, isClosed(own.Moving()))
				if kind.awaited {
					_, err := p.Describe(own.Context())
					require.NoError(t, err)
				} else {
					require.ErrorContains(t, context.Cause(own.Context()), "handed over")
				}
			})
		})
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestTransportDoesNotDelayAHandoverForLongConnections(t *testing.T) {
	for _, kind := range requestKinds {
		t.Run(kind.name, func(t *testing.T) {
			withNetwork(t, client.PoolSettings{Partitions: 1}, func(t *testing.T, _ *trivettest.Cluster, p *client.Pool, n *pipeNetwork) {
				one := n.start(p, 1, client.Instance{AwaitFollowers: true})
				n.start(p, 2, client.Instance{})
				r, err := http.NewRequestWithContext(t.Context(), kind.method, "http://b/slow?key=k", nil)
				require.NoError(t, err)
				r.Header = kind.header
				go n.caller(p, "").Do(r)
				time.Sleep(time.Second) // virtual time
				require.EqualValues(t, 1, one.received.Load())
				require.Equal(t, !kind.awaited, movesSoon(t, p, one.PoolMember))
			})
		})
	}
}
