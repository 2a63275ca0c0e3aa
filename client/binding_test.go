package client_test

import (
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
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
