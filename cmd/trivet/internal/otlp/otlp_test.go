package otlp

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSpansReachTheCollector(t *testing.T) {
	got := make(chan []byte, 1)
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.URL.Path == "/v1/traces" && r.Header.Get("Content-Type") == "application/json" {
			got <- body
		}
	}))
	defer collector.Close()
	e, err := New(collector.URL, "trivet", "n1", slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); e.Run(ctx) }()
	at := time.Unix(1, 5)
	for range batch { // a full batch does not wait for others
		e.Add(Span{"0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331", "GET", "/v1/kv/{key}", 503, at, at.Add(time.Second)})
	}
	var doc struct {
		ResourceSpans []struct {
			ScopeSpans []struct {
				Spans []struct {
					TraceID, SpanID, ParentSpanID, Name string
					StartTimeUnixNano, EndTimeUnixNano  string
					Status                              struct{ Code int }
				}
			}
		}
	}
	require.NoError(t, json.Unmarshal(<-got, &doc))
	spans := doc.ResourceSpans[0].ScopeSpans[0].Spans
	require.Len(t, spans, batch)
	s := spans[0]
	require.Equal(t, "0af7651916cd43dd8448eb211c80319c", s.TraceID)
	require.Equal(t, "b7ad6b7169203331", s.ParentSpanID)
	require.Len(t, s.SpanID, 16)
	require.NotEqual(t, s.SpanID, spans[1].SpanID)
	require.Equal(t, "GET /v1/kv/{key}", s.Name)
	require.Equal(t, "1000000005", s.StartTimeUnixNano)
	require.Equal(t, "2000000005", s.EndTimeUnixNano)
	require.Equal(t, statusError, s.Status.Code)
	cancel()
	<-done
	for range 2 * queued { // nothing drains the queue, and Add must not block
		e.Add(Span{})
	}
}

func TestQueuedSpansAreFlushedAtShutdown(t *testing.T) {
	var got atomic.Int64
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.URL.Path == "/v1/traces" {
			got.Add(int64(bytes.Count(body, []byte(`"traceId"`))))
		}
	}))
	defer collector.Close()
	e, err := New(collector.URL+"/v1/traces/", "trivet", "n1", slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	for range 3 {
		e.Add(Span{})
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	e.Run(ctx)
	require.EqualValues(t, 3, got.Load())
}

func TestCollectorMustBeAURL(t *testing.T) {
	for _, text := range []string{"", "127.0.0.1:4318", "grpc://127.0.0.1:4317", "http://"} {
		_, err := New(text, "trivet", "n1", slog.New(slog.DiscardHandler))
		require.ErrorContains(t, err, "expected a URL such as http://127.0.0.1:4318", text)
	}
	e, err := New("https://collector/custom", "trivet", "n1", slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	require.Equal(t, "https://collector/custom", e.url)
}
