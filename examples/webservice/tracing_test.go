package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"trivet/client"
)

func TestSpansContinueTheTraceWithoutKeys(t *testing.T) {
	var header atomic.Value
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/batch" {
			header.Store(r.Header.Get("Traceparent"))
		}
		w.WriteHeader(http.StatusForbidden)
	}))
	defer member.Close()
	c, err := client.Open(t.Context(), traced(client.Config{Endpoints: []string{member.URL}, DisableDiscovery: true}))
	require.NoError(t, err)
	defer c.Close()
	spans := tracetest.NewInMemoryExporter()
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSyncer(spans)))

	_, _ = c.Get(t.Context(), "sessions/secret")
	require.Empty(t, spans.GetSpans(), "a call outside a trace")
	require.Equal(t, "", header.Load())

	ctx, page := otel.Tracer("test").Start(t.Context(), "page")
	_, err = c.Get(ctx, "sessions/secret")
	require.ErrorContains(t, err, "secret")
	require.Len(t, spans.GetSpans(), 1)
	span := spans.GetSpans()[0]
	require.Equal(t, "trivet get", span.Name)
	require.Equal(t, page.SpanContext(), span.Parent)
	require.Equal(t, codes.Error, span.Status.Code)
	require.NotContains(t, fmt.Sprint(span.Attributes, span.Events, span.Status), "secret")
	require.Contains(t, header.Load(), page.SpanContext().TraceID().String())
}
