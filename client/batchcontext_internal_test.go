package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client/internal/h1"
)

// A batch's context ends like one from context.WithDeadline, whether or not anything waits on it, and
// interrupts its exchange.
func TestBatchContextBehavesLikeWithDeadline(t *testing.T) {
	mine := errors.New("mine")
	for name, tc := range map[string]struct {
		end        func(*batchContext)
		err, cause error
	}{
		"at its deadline": {func(*batchContext) { time.Sleep(time.Nanosecond) }, context.DeadlineExceeded, context.DeadlineExceeded},
		"when canceled":   {func(x *batchContext) { x.cancel(mine); x.cancel(errSlow) }, context.Canceled, mine},
		"with the client": {func(x *batchContext) { x.client.cancel(ErrClosed) }, context.Canceled, ErrClosed},
	} {
		for _, waited := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", waited for: ", waited), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c, err := Open(t.Context(), Config{Endpoints: []string{"http://a.test"}, DisableDiscovery: true})
					require.NoError(t, err)
					defer func() { require.NoError(t, c.Close()) }()
					c.batchConns.Dial = func(ctx context.Context, _, _ string) (net.Conn, error) {
						<-ctx.Done()
						return nil, ctx.Err()
					}
					var ctx batchContext
					at := time.Now().Add(time.Second)
					ctx.begin(c, at)
					failed := make(chan error, 1)
					exchange := func() {
						x := new(h1.Exchange)
						ctx.interrupts(x)
						_, err := x.Do(c.batchConns, &h1.Post{Base: &url.URL{Scheme: "http", Host: "a.test"}, Path: "/"})
						failed <- err
					}
					go exchange()
					var child context.Context = &ctx
					if waited {
						var cancel func()
						child, cancel = context.WithCancel(&ctx)
						defer cancel()
					}
					time.Sleep(time.Until(at) - time.Nanosecond)
					require.NoError(t, ctx.Err())
					require.Empty(t, failed)
					require.Equal(t, waited, ctx.standard != nil)

					tc.end(&ctx)
					synctest.Wait()
					require.Equal(t, tc.err, ctx.Err())
					<-child.Done()
					require.Equal(t, tc.cause, context.Cause(child))
					require.Equal(t, tc.cause, <-failed)
					exchange()
					require.Equal(t, tc.cause, <-failed, "one that begins afterwards")
					ctx.end()
					require.False(t, ctx.timer.Stop(), "the timer was still running")
				})
			})
		}
	}
}
