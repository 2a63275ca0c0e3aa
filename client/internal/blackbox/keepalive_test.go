package blackbox

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
)

const leaseBody = `{"lease":7,"ttl":"10s","remaining":"10s"}`

// The client reports a lease as lost one ttl, less the margin, after it sent the last successful
// renewal, whatever the cluster does meanwhile.
func TestLeaseIsReportedLostWithinATTLOfItsLastRenewal(t *testing.T) {
	for name, tt := range map[string]struct {
		// then handles the third and later renewals. slow delays the responses to the first two.
		then func(r *http.Request) (*http.Response, error)
		slow time.Duration
	}{
		"the nodes are gone": {
			then: func(*http.Request) (*http.Response, error) { return nil, errors.New("the connection broke") },
		},
		"the nodes hang": {
			then: func(r *http.Request) (*http.Response, error) { <-r.Context().Done(); return nil, r.Context().Err() },
		},
		"they hang and do not let go": {
			then: func(r *http.Request) (*http.Response, error) { time.Sleep(time.Minute); return nil, io.EOF },
		},
		"there is no leader": {
			then: func(r *http.Request) (*http.Response, error) { return refusal(r, 503, "no_leader", "1") },
		},
		"they no longer let it in": {
			then: func(r *http.Request) (*http.Response, error) { return refusal(r, 403, "permission_denied", "") },
		},
		"answers are slow": {
			then: func(r *http.Request) (*http.Response, error) { return refusal(r, 503, "no_leader", "1") },
			slow: time.Second,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var renewals atomic.Int32
				var last time.Time // when the last successful renewal was sent
				s := &script{respond: func(r *http.Request, _ int) (*http.Response, error) {
					require.Equal(t, "PUT", r.Method)
					if renewals.Add(1) > 2 {
						return tt.then(r)
					}
					last = time.Now()
					time.Sleep(tt.slow)
					return response(r, 200, "application/json", leaseBody), nil
				}}
				c := s.open(t, "n1", "n2")
				kept, err := c.KeepAlive(t.Context(), 7)
				require.NoError(t, err)
				<-kept.Done()
				require.Equal(t, 9*time.Second, time.Since(last), "a margin before the ttl is over")
				require.Greater(t, renewals.Load(), int32(2))
				requireError(t, kept.Err(), client.NotApplied, client.ErrLeaseLost)
				require.NotErrorIs(t, kept.Err(), client.ErrLeaseNotFound)
				require.NoError(t, c.Close())
			})
		})
	}
}

// A lease with a TTL of years is renewed hourly, and is reported lost a thousandth of its TTL early, to allow
// for clock drift.
func TestVeryLongLeaseIsRenewedHourly(t *testing.T) {
	longtest.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		const year = 365 * 24 * time.Hour
		var failing atomic.Bool
		s := &script{respond: func(r *http.Request, _ int) (*http.Response, error) {
			if failing.Load() {
				return refusal(r, 403, "permission_denied", "")
			}
			return response(r, 200, "application/json", `{"lease":7,"ttl":"87600h0m0s","remaining":"87600h0m0s"}`), nil
		}}
		c := s.open(t, "n1")
		kept, err := c.KeepAlive(t.Context(), 7)
		require.NoError(t, err)
		require.Equal(t, 10*year, kept.Lease().TTL)
		time.Sleep(10*time.Hour + time.Minute)
		require.Equal(t, 11, s.count())
		failing.Store(true)
		time.Sleep(year)
		require.NoError(t, kept.Err())
		require.NoError(t, c.Close())
	})
}

// There are three renewals within a ttl, and one that fails does no harm.
func TestLeaseIsRenewedThreeTimesPerTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failing atomic.Bool
		s := &script{respond: func(r *http.Request, _ int) (*http.Response, error) {
			if failing.Load() {
				return nil, errors.New("the connection broke")
			}
			return response(r, 200, "application/json", leaseBody), nil
		}}
		c := s.open(t, "n1", "n2")
		ctx, cancel := context.WithCancel(t.Context())
		kept, err := c.KeepAlive(ctx, 7)
		require.NoError(t, err)
		time.Sleep(time.Minute) // virtual time
		require.InDelta(t, 18, s.count()-1, 1)
		require.NoError(t, kept.Err())
		failing.Store(true)
		time.Sleep(5 * time.Second)
		require.NoError(t, kept.Err())
		failing.Store(false)
		time.Sleep(time.Minute)
		require.NoError(t, kept.Err())
		cancel()
		<-kept.Done()
		require.ErrorIs(t, kept.Err(), context.Canceled)
		asked := s.count()
		time.Sleep(time.Minute)
		require.Equal(t, asked, s.count(), "nothing is renewed any more")

		kept, err = c.KeepAlive(t.Context(), 7)
		require.NoError(t, err)
		require.NoError(t, c.Close())
		<-kept.Done()
		require.ErrorIs(t, kept.Err(), client.ErrClosed)
		_, err = c.KeepAlive(t.Context(), 7)
		requireError(t, err, client.NotApplied, client.ErrClosed)
	})
}

// Large writes can delay every member's response beyond the time that one is given for a renewal.
func TestALeaseSurvivesSlowRenewalsOnAllMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		s := &script{respond: func(r *http.Request, _ int) (*http.Response, error) {
			if slow.Load() {
				select {
				case <-time.After(2500 * time.Millisecond):
				case <-r.Context().Done():
					return nil, r.Context().Err()
				}
			}
			return response(r, 200, "application/json", leaseBody), nil
		}}
		c := s.open(t, "n1", "n2", "n3")
		kept, err := c.KeepAlive(t.Context(), 7)
		require.NoError(t, err)
		slow.Store(true)
		time.Sleep(time.Minute)
		require.NoError(t, kept.Err())
		require.NoError(t, c.Close())
	})
}
