package blackbox

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
)

// Resolve determines the outcome of a write, and the result is final: a write that arrives later is not
// applied.
func TestResolveReportsTheFinalOutcomeOfAWrite(t *testing.T) {
	for _, tt := range []struct {
		name  string
		write func(context.Context, *client.Client) error
	}{
		{"put", func(ctx context.Context, c *client.Client) error { _, err := c.Put(ctx, "x", []byte("v")); return err }},
		{"add", func(ctx context.Context, c *client.Client) error { _, err := c.Add(ctx, "x", 3); return err }},
		{"delete", func(ctx context.Context, c *client.Client) error { _, err := c.Delete(ctx, "x"); return err }},
		{"txn", func(ctx context.Context, c *client.Client) error {
			_, err := c.Txn().Then(client.OpPut("x", nil)).Commit(ctx)
			return err
		}},
		{"txn", func(ctx context.Context, c *client.Client) error {
			_, err := c.Txn().Then(client.OpTxn(c.Txn().Then(client.OpPut("x", nil)))).Commit(ctx)
			return err
		}},
	} {
		for _, applied := range []bool{false, true} {
			t.Run(fmt.Sprint(tt.name, " applied ", applied), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f, cut := newFake(), true
					var late *http.Request
					s := over(f, func(r *http.Request, _ int, respond func() *http.Response) (*http.Response, error) {
						if !cut {
							return respond(), nil
						}
						late = r.Clone(context.Background())
						body, _ := io.ReadAll(r.Body)
						late.Body = io.NopCloser(strings.NewReader(string(body)))
						r.Body = io.NopCloser(strings.NewReader(string(body)))
						if applied {
							respond()
						}
						return nil, errCut
					})
					c := s.open(t, "n1", "n2")
					defer c.Close()
					short, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
					defer cancel()
					err := tt.write(short, c)
					requireError(t, err, client.Unknown, context.DeadlineExceeded)
					synctest.Wait()

					_, rerr := c.Resolve(short, err)
					requireError(t, rerr, client.Unknown, context.DeadlineExceeded)

					// Other writes go on, and do not acknowledge its seq after its batch has ended.
					synctest.Sleep(time.Second)
					cut = false
					for range 10 {
						_, err := c.Put(t.Context(), "other", nil)
						require.NoError(t, err)
					}
					for i := range 2 { // the second call uses the stored outcome
						asked := s.count()
						res, rerr := c.Resolve(t.Context(), fmt.Errorf("wrapped: %w", err))
						require.NoError(t, rerr)
						require.Equal(t, applied, res.Applied)
						require.NoError(t, res.Err)
						require.Equal(t, applied && tt.name == "put", res.Put != nil)
						require.Equal(t, applied && tt.name == "delete", res.Delete != nil)
						require.Equal(t, applied && tt.name == "txn", res.Txn != nil)
						if applied && tt.name == "add" {
							require.EqualValues(t, 3, res.Add.Value)
						}
						if i == 1 {
							require.Equal(t, asked, s.count())
						}
					}
					want := 0
					if applied {
						want = 1
					}
					require.Equal(t, want, f.applied["x"])
					f.respond(late) // the write was in transit all along
					require.Equal(t, want, f.applied["x"])

					// Now its seq is acknowledged, because its batch has ended.
					synctest.Sleep(time.Second)
					_, err = c.Put(t.Context(), "other", nil)
					require.NoError(t, err)
					require.Greater(t, f.sessions[1].ack, uint64(10))
				})
			})
		}
	}
	c := open(t, client.Config{DisableDiscovery: true})
	_, err := c.Resolve(t.Context(), errCut)
	requireError(t, err, client.NotApplied, client.ErrBadRequest)
}

// If the response arrives after the call was canceled, Resolve need not contact the cluster.
func TestResolveUsesALateResponseWithoutContactingTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		s, letGo := hold(f, 1)
		c := s.open(t, "n1")
		defer c.Close()
		short, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_, err := c.Add(short, "x", 1)
		requireError(t, err, client.Unknown, context.DeadlineExceeded)
		close(letGo)
		synctest.Wait()
		asked := s.count()
		res, err := c.Resolve(t.Context(), err)
		require.NoError(t, err)
		require.True(t, res.Applied)
		require.Equal(t, asked, s.count())
	})
}

// A transaction that arrives after Resolve gets the probe's cached result. That is a failed precondition, which
// must not become the transaction's error.
func TestTxnArrivingAfterResolveIsNotApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, asked, told := newFake(), make(chan struct{}), make(chan struct{})
		var arrived atomic.Bool
		s := over(f, func(_ *http.Request, _ int, respond func() *http.Response) (*http.Response, error) {
			if !arrived.Swap(true) {
				<-asked
				resp := respond()
				close(told)
				return resp, nil
			}
			resp := respond()
			close(asked)
			<-told
			time.Sleep(10 * time.Millisecond) // so that the other response arrives first
			return resp, nil
		})
		c := s.open(t, "n1", "n2")
		defer c.Close()
		short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err := c.Txn().Then(client.OpPut("x", nil)).Commit(short)
		requireError(t, err, client.Unknown, context.DeadlineExceeded)
		for range 2 {
			res, rerr := c.Resolve(t.Context(), err)
			require.NoError(t, rerr)
			require.Equal(t, client.Resolution{}, res)
		}
		require.Empty(t, f.applied)
	})
}
