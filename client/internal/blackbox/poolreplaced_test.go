package blackbox

import (
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

func TestAReplacedInstanceFailsItsHealthCheck(t *testing.T) {
	withNetwork(t, client.PoolSettings{Partitions: 1}, func(t *testing.T, _ *trivettest.Cluster, p *client.Pool, _ *pipeNetwork) {
		status := func(h http.Handler) int {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
			return w.Code
		}
		one := joined(t, p, 1)
		require.NoError(t, p.Remove(t.Context(), one.ID()))
		time.Sleep(time.Second) // virtual time
		require.Equal(t, http.StatusOK, status(one.Healthz()), "an instance that can rejoin stays healthy")

		two, err := p.Join(t.Context(), client.Instance{Address: one.Address()})
		require.NoError(t, err)
		<-one.Context().Done()
		require.Equal(t, http.StatusServiceUnavailable, status(one.Healthz()))
		require.Equal(t, http.StatusOK, status(two.Healthz()))
	})
}

func TestTheServeRecipeReturnsWhenItsInstanceIsReplaced(t *testing.T) {
	withTwoClients(t, func(t *testing.T, a, b *client.Client) {
		in := client.Instance{Address: "10.0.0.1:80"}
		served := make(chan error, 1)
		listener := &pipeService{conns: make(chan net.Conn), closed: make(chan struct{})}
		go func() { served <- Serve(t.Context(), a, listener, in, http.NotFoundHandler()) }()
		time.Sleep(5 * time.Second) // virtual time
		require.Empty(t, served)
		_, err := b.Pool("carts").Join(t.Context(), in)
		require.NoError(t, err)
		time.Sleep(5 * time.Second) // virtual time
		require.Len(t, served, 1)
		require.ErrorIs(t, <-served, client.ErrPoolConflict)
	})
}
