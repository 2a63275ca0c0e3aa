package client_test

import (
	"net/http"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/trivetpb"
	"trivet/trivettest"
)

// In its first second, a new cluster has not raised its feature level yet. Even then it accepts a TTL of years.
func TestNewClusterAcceptsLongTTLs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trivettest.Start(t, trivettest.InMemory()).Client()
		var wg sync.WaitGroup
		for i := range 50 {
			wg.Go(func() {
				if _, err := c.Put(t.Context(), strconv.Itoa(i), nil, client.WithTTL(3650*24*time.Hour)); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	})
}

// While the cluster has members of an earlier version, a ttl of more than a day is refused. A
// caller that asks for one does not delay other writes.
func TestWriteWithAnUnsupportedTTLDoesNotDelayOtherWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		f.lenient = true
		f.refuses = func(op *trivetpb.Op) *trivetpb.Problem {
			if op.GetPut().GetTtlMs() > 24*60*60*1000 {
				return &trivetpb.Problem{Code: trivetpb.Code_UPGRADING}
			}
			return nil
		}
		s := &script{respond: func(r *http.Request, _ int) (*http.Response, error) {
			time.Sleep(time.Millisecond)
			return f.respond(r), nil
		}}
		c := s.open(t, "n1")
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				_, err := c.Put(t.Context(), "session", nil, client.WithTTL(30*24*time.Hour))
				requireError(t, err, client.NotApplied, client.ErrUnavailable)
			})
		}
		slowest := time.Duration(0)
		for range 100 {
			began := time.Now()
			_, err := c.Put(t.Context(), "k", nil)
			require.NoError(t, err)
			slowest = max(slowest, time.Since(began))
			time.Sleep(time.Millisecond)
		}
		wg.Wait()
		require.NoError(t, c.Close())
		require.Less(t, slowest, 100*time.Millisecond)
	})
}
