package client

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client/internal/failover"
	"trivet/internal/trivetpb"
)

// movingWrite is a put that was marked as sent for a request that did not go out, and whose session is full.
type movingWrite struct {
	*call
	batch   *batch
	attempt func() *Error
	// opening is called while the next session is being opened.
	opening func()
	// sentIn is the session of the request that carried the put; 0 if none did.
	sentIn atomic.Uint64
}

func newMovingWrite(t *testing.T) *movingWrite {
	w := &movingWrite{opening: func() {}}
	var sessions atomic.Uint64
	c := openOver(t, func(r *http.Request) (*http.Response, error) {
		mediaType, body := jsonType, "{}"
		switch r.URL.Path {
		case sessionsPath:
			w.opening()
			body = fmt.Sprintf(`{"session":%d,"ttl":"1m"}`, sessions.Add(1))
		case batchPath:
			wire, err := io.ReadAll(r.Body)
			var req trivetpb.BatchRequest
			if err != nil || req.UnmarshalVT(wire) != nil {
				panic("no batch")
			}
			w.sentIn.Store(req.Session)
			put := &trivetpb.Result{Revision: 1, Result: &trivetpb.Result_Put{Put: &trivetpb.PutResult{Version: 1}}}
			wire, _ = (&trivetpb.BatchResponse{Revision: 1, Results: []*trivetpb.Result{put}}).MarshalVT()
			mediaType, body = protobufType, string(wire)
		}
		return &http.Response{
			StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {mediaType}},
			Body: io.NopCloser(strings.NewReader(body)), ContentLength: int64(len(body)), Request: r,
		}, nil
	})
	t.Cleanup(func() { c.Close() })

	w.call = c.newCall(putCall, true)
	b := &batch{batcher: &batcher{c: c, write: true}, calls: []*call{w.call}, tried: true, deadline: time.Now().Add(time.Hour)}
	var e *Error
	b.session, e = c.sessions.assignSeqs(t.Context(), b)
	require.Nil(t, e)
	w.batch, b.session.full = b, true
	require.True(t, markSent(b.calls))
	w.attempt = func() *Error {
		r := &request{op: "batch", method: http.MethodPost, path: batchPath, contentType: protobufType, write: true}
		b.ctx.begin(c, b.deadline)
		defer b.ctx.end()
		return b.attempt(c.members.Order(failover.Write, false)[0], r, time.Hour)
	}
	return w
}

func TestWriteCanceledWhileAReplacementSessionOpensIsNotSent(t *testing.T) {
	w := newMovingWrite(t)
	var canceled *Error
	w.opening = func() { canceled = w.cancel(context.Canceled) }
	require.Nil(t, w.attempt())
	require.Equal(t, NotApplied, canceled.Outcome)
	require.Zero(t, w.sentIn.Load())
}

// The write's ticket has the old session. If the write were sent in the new one, Resolve would wrongly report
// it as not applied.
func TestWriteCanceledBeforeItsSeqIsReassignedIsNotSent(t *testing.T) {
	w := newMovingWrite(t)
	old := w.session
	canceled := w.cancel(context.Canceled)
	require.Equal(t, Unknown, canceled.Outcome)
	require.Nil(t, w.batch.moveToNewSession(t.Context()))
	require.Empty(t, w.batch.calls)
	resolved, err := w.client.Resolve(t.Context(), canceled)
	require.NoError(t, err)
	require.False(t, resolved.Applied)
	require.Zero(t, w.sentIn.Load())
	require.False(t, old.outstanding(time.Now()) || w.batch.session.outstanding(time.Now()), "a seq holds back an ack")
}
