package blackbox

import (
	"context"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// delayedMembers is a Transport whose members each have a cluster of their own name, unless cluster is set, and
// respond after their delay.
type delayedMembers struct {
	delays  map[string]time.Duration
	cluster string
	// writer is the last member that got a batch.
	writer atomic.Value
}

func (m *delayedMembers) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == "/v1/batch" {
		m.writer.Store(r.URL.Host)
	}
	select {
	case <-time.After(m.delays[r.URL.Host]):
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
	resp := agreeable(r)
	if resp == nil {
		resp = response(r, 200, "text/plain", "ready")
	}
	resp.Header.Set("Trivet-Cluster", r.URL.Host)
	if m.cluster != "" {
		resp.Header.Set("Trivet-Cluster", m.cluster)
	}
	return resp, nil
}

func (m *delayedMembers) open(t *testing.T) *client.Client {
	return open(t, client.Config{Endpoints: []string{"http://n1", "http://n2", "http://n3"}, Transport: m, Timeout: time.Minute})
}

func TestAHungFirstEndpointDelaysOnlyTheFirstCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := (&delayedMembers{cluster: "c", delays: map[string]time.Duration{"n1": time.Hour}}).open(t)
		for limit := time.Second - 1; time.Now().Minute() == 0; limit = 0 {
			began := time.Now()
			_, err := c.Put(t.Context(), "k", nil)
			require.NoError(t, err)
			require.LessOrEqual(t, time.Since(began), limit)
			time.Sleep(time.Second)
		}
	})
}

func TestASlowFirstEndpointStillDecidesTheCluster(t *testing.T) {
	for name, delays := range map[string]map[string]time.Duration{
		"the others are faster": {"n1": 500 * time.Millisecond},
		"all are slow":          {"n1": 3 * time.Second, "n2": 3 * time.Second, "n3": 3 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				members := &delayedMembers{delays: delays}
				c := members.open(t)
				for range 3 {
					_, err := c.Put(t.Context(), "k", nil)
					require.NoError(t, err)
					require.Equal(t, "n1", members.writer.Load())
				}
			})
		})
	}
}

// A watch that is not alone uses HTTP/2, and so another path than the calls.
func TestConcurrentWatchesUseTheFirstEndpointsCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := trivettest.Start(t, trivettest.Nodes(1), trivettest.InMemory()), trivettest.Start(t, trivettest.Nodes(1), trivettest.InMemory())
		want, err := ours.Client().Cluster(t.Context())
		require.NoError(t, err)
		for range 10 { // a client prefers a random endpoint
			c := open(t, client.Config{
				Endpoints: []string{"http://ours:1", "http://theirs:1"}, DisableDiscovery: true,
				DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
					cluster := theirs
					if address == "ours:1" {
						cluster = ours
						select { // it responds last
						case <-time.After(100 * time.Millisecond):
						case <-ctx.Done():
						}
					}
					return cluster.DialContext(ctx, network, strings.TrimPrefix(cluster.Endpoints()[0], "http://"))
				},
			})
			var watches sync.WaitGroup
			for i := range 8 {
				watches.Go(func() {
					for _, err := range c.Watch(t.Context(), client.Key(strconv.Itoa(i))) {
						assert.NoError(t, err)
						break
					}
				})
			}
			watches.Wait()
			got, err := c.Cluster(t.Context())
			require.NoError(t, err)
			require.Equal(t, want.ID, got.ID)
		}
	})
}
