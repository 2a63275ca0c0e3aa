package blackbox

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
)

// A response that is not from a member confirms nothing. A stale cache then fails with an error that describes
// the response, and recovers as soon as a member responds.
func TestInvalidResponsesDoNotRefreshACache(t *testing.T) {
	for name, bad := range map[string]func(r *http.Request) (*http.Response, error){
		"a page of a proxy": func(r *http.Request) (*http.Response, error) { return response(r, 200, "text/html", "<html>"), nil },
		"nothing":           func(r *http.Request) (*http.Response, error) { return response(r, 200, protobufType, ""), nil },
		"no synced frame": func(r *http.Request) (*http.Response, error) {
			return response(r, 200, protobufType, progress(9)), nil
		},
		"half a frame": func(r *http.Request) (*http.Response, error) {
			return response(r, 200, protobufType, synced(9)[:3]), nil
		},
		"another type": func(r *http.Request) (*http.Response, error) { return response(r, 200, "application/json", `{}`), nil },
		"a malformed frame": func(r *http.Request) (*http.Response, error) {
			return response(r, 200, protobufType, malformed+synced(9)), nil
		},
		"a node that stops": func(r *http.Request) (*http.Response, error) {
			return response(r, 200, protobufType, nodeDraining), nil
		},
		"a broken connection": func(*http.Request) (*http.Response, error) { return nil, io.ErrUnexpectedEOF },
		"a hang": func(r *http.Request) (*http.Response, error) {
			<-r.Context().Done()
			return nil, r.Context().Err()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				healed := make(chan struct{})
				s := &script{respond: func(r *http.Request, _ int) (*http.Response, error) {
					if r.URL.Query().Get("follow") != "false" {
						resp := response(r, 200, protobufType, "")
						resp.ContentLength = -1
						resp.Body = io.NopCloser(io.MultiReader(strings.NewReader(items(7, "k")+synced(7)), hanging{r.Context()}))
						return resp, nil
					}
					select {
					case <-healed:
						return response(r, 200, protobufType, changeTo("new", 8)+synced(9)), nil
					default:
						return bad(r)
					}
				}}
				c := s.open(t, "n1")
				defer c.Close()
				k, err := c.Cache(t.Context(), client.Prefix("k"), client.WithMaxAge(time.Second))
				require.NoError(t, err)
				it, err := k.Get(t.Context(), "k")
				require.NoError(t, err)
				require.Equal(t, "v", string(it.Value))
				time.Sleep(1001 * time.Millisecond) // virtual time
				require.Equal(t, 1001*time.Millisecond, k.Age())
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				_, err = k.Get(ctx, "k")
				requireError(t, err, client.NotApplied, context.DeadlineExceeded)
				close(healed)
				it, err = k.Get(t.Context(), "k")
				require.NoError(t, err)
				require.Equal(t, "new", string(it.Value))
				require.EqualValues(t, 9, k.Revision())
			})
		})
	}
}

// If a cache cannot be created, the error says why, and nothing leaks.
func TestCacheCreationErrorsNameTheCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &script{respond: func(r *http.Request, _ int) (*http.Response, error) {
			return response(r, 403, "application/problem+json", `{"code":"permission_denied","outcome":"not_applied","retryable":false}`), nil
		}}
		c := s.open(t, "n1")
		defer c.Close()
		_, err := c.Cache(t.Context(), client.All())
		requireError(t, err, client.NotApplied, client.ErrDenied)
		s.respond = func(*http.Request, int) (*http.Response, error) { return nil, io.ErrUnexpectedEOF }
		began := time.Now()
		_, err = c.Cache(t.Context(), client.All())
		requireError(t, err, client.NotApplied, context.DeadlineExceeded, io.ErrUnexpectedEOF)
		require.Equal(t, 10*time.Second, time.Since(began), "Config.Timeout")
	})
}
