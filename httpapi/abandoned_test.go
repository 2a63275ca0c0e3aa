package httpapi

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// hookedWriter calls a function before each write, which fails if that does.
type hookedWriter struct {
	*httptest.ResponseRecorder
	before func() error
}

func (w hookedWriter) Write(p []byte) (int, error) {
	if err := w.before(); err != nil {
		return 0, err
	}
	return w.ResponseRecorder.Write(p)
}

// requireAbandonedReadStops sends a read whose client leaves, and one whose timeout passes, just as the member begins to
// read. Neither may take more than one step, and the first must give up at its first failed write.
func (m *limitsMember) requireAbandonedReadStops(g generator, name string) {
	method, _, _ := strings.Cut(g.route, " ")
	for _, leaves := range []bool{true, false} {
		r := limitsRequest(method, g.request()...)
		ctx, leave := context.WithCancel(r.Context())
		m.node.onRead = func(_ context.Context, o raftnode.ReadOptions) (raftnode.Proof, error) {
			if leaves {
				leave()
			} else {
				time.Sleep(request.DefaultTimeout + time.Millisecond) // virtual; timers of the same instant fire in any order
			}
			return raftnode.Proof{Consistency: o.Consistency, Proven: true}, nil
		}
		failed := 0
		w := hookedWriter{&httptest.ResponseRecorder{}, func() error {
			if !leaves {
				return nil
			}
			failed++
			return io.ErrClosedPipe
		}}
		c := &call{srv: m.srv, w: w, r: r.WithContext(ctx)}
		func() {
			defer func() { assert.Contains(m.t, []any{nil, http.ErrAbortHandler}, recover(), name) }()
			c.serve()
		}()
		leave()
		m.node.onRead = nil
		assert.LessOrEqual(m.t, c.asLong().steps, 1, "%s: steps after it was abandoned", name)
		assert.LessOrEqual(m.t, failed, 1, "%s: writes after the client has left", name)
	}
}

func TestABatchIsNotTimedOutByAClientThatReadsSlowly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newLimitsMember(t)
		m.putAll(1, "k%d", strings.Repeat("v", 100_000), 0)
		w := hookedWriter{httptest.NewRecorder(), func() error { time.Sleep(request.DefaultTimeout); return nil }}
		m.srv.ServeHTTP(w, limitsRequest("POST", "/v1/batch", `{"ops":`+arrayOf(5, `{"op":"range","prefix":"k"}`)+`}`))
		require.Equal(t, 5, strings.Count(w.Body.String(), `"status":200`))
	})
}

func TestAReadOfABatchIsNotTimedOutByTheWaitOfAnotherOperation(t *testing.T) {
	for waitsFor, op := range map[string]string{
		"its commit":  `{"op":"put","key":"k","value":"v"}`,
		"an expiry":   `{"op":"range","prefix":"overdue/"}`,
		"free memory": `{"op":"range","prefix":"large/","limit":5000}`,
	} {
		t.Run(waitsFor, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newLimitsMember(t)
				m.putAll(5000, "large/%d", "v", 0)
				m.node.unixMS = testDeadlineMS - 1
				m.do("PUT", "/v1/kv/overdue/1?expires_at="+testDeadline)
				m.node.onRead = func(_ context.Context, o raftnode.ReadOptions) (raftnode.Proof, error) {
					return raftnode.Proof{Consistency: o.Consistency, Proven: true, Time: store.WallTime{MajorityMS: testDeadlineMS}}, nil
				}
				m.node.onPropose = func(ctx context.Context, _ []*trivetpb.Command) ([]*trivetpb.Result, error) {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				require.True(t, m.srv.results.Take("", m.srv.results.Limit()))
				w := httptest.NewRecorder()
				m.srv.ServeHTTP(w, limitsRequest("POST", "/v1/batch", `{"ops":[`+op+`,{"op":"get","key":"k"},{"op":"range","prefix":"k","limit":1}]}`))
				assert.NotContains(t, w.Body.String(), "before this read")
				assert.Contains(t, w.Body.String(), `"retryable":true`)
			})
		})
	}
}

func TestAScanForUsageEndsWhenItsClientLeaves(t *testing.T) {
	for _, key := range []string{"k%d", "k/%d", "%d/k"} {
		m := newLimitsMember(t)
		m.putAll(2*keysPerStep, key, "v", 0)
		r := limitsRequest("GET", "/v1/kv?usage=true&delimiter=/&count_only=true&limit=10000")
		ctx, leave := context.WithCancel(r.Context())
		defer leave()
		m.node.onRead = func(_ context.Context, o raftnode.ReadOptions) (raftnode.Proof, error) {
			leave()
			return raftnode.Proof{Consistency: o.Consistency, Proven: true}, nil
		}
		w := httptest.NewRecorder()
		c := &call{srv: m.srv, w: w, r: r.WithContext(ctx)}
		func() {
			defer func() { assert.Contains(t, []any{nil, http.ErrAbortHandler}, recover()) }()
			c.serve()
		}()
		assert.Equal(t, 1, c.asLong().steps, key)
		assert.False(t, strings.Contains(w.Body.String(), "item_usage"), "%s: the figures are incomplete", key)
		assert.Zero(t, m.srv.results.Used()+m.srv.responses.Used(), "%s: memory was not released", key)
	}
}

func TestAScanForUsageEndsAtItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newLimitsMember(t)
		m.putAll(2*keysPerStep, "k/%d", "v", 0)
		m.node.onRead = func(_ context.Context, o raftnode.ReadOptions) (raftnode.Proof, error) {
			time.Sleep(request.DefaultTimeout + time.Millisecond)
			return raftnode.Proof{Consistency: o.Consistency, Proven: true}, nil
		}
		w := httptest.NewRecorder()
		m.srv.ServeHTTP(w, limitsRequest("GET", "/v1/kv?usage=true&delimiter=/"))
		require.Equal(t, http.StatusGatewayTimeout, w.Code)
	})
}
