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
	"trivet/raftnode"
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
// read. Neither may do more work than one operation, and the first must give up at its first failed write.
func (m *limitsMember) requireAbandonedReadStops(g generator, name string) {
	const stepsOfOneOperation = 1_000_000 >> 13
	method, _, _ := strings.Cut(g.route, " ")
	for _, leaves := range []bool{true, false} {
		r := limitsRequest(method, g.request()...)
		ctx, leave := context.WithCancel(r.Context())
		m.node.onRead = func(_ context.Context, o raftnode.ReadOptions) (raftnode.Proof, error) {
			if leaves {
				leave()
			} else {
				time.Sleep(request.DefaultTimeout) // virtual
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
		assert.LessOrEqual(m.t, c.asLong().steps, stepsOfOneOperation, "%s: steps after it was abandoned", name)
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
