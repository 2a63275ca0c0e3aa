package serve

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"trivet/httpapi"
)

// maxQueuedSpans is the number of waiting spans beyond which new ones are dropped.
const maxQueuedSpans = 4096

// exportSpans starts the span exporter, or returns nil if there is no collector. end flushes the queued spans
// for up to a second. Later calls return at once.
func (f *serveFlags) exportSpans(log *slog.Logger) (_ httpapi.SpanSink, end func(), _ error) {
	if f.otlp == "" {
		return nil, func() {}, nil
	}
	u, err := url.Parse(f.otlp)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, nil, errors.New("--otlp: expected a URL such as http://127.0.0.1:4318")
	}
	u.Path = cmp.Or(strings.TrimRight(u.Path, "/"), "/v1/traces")
	shown := u.Scheme + "://" + u.Host + u.Path // without credentials or query

	// The library has no option to ignore its variables. They are often set for other programs on the host, and
	// could send their credentials to this collector, drop spans, or keep the member from starting.
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "OTEL_") {
			os.Unsetenv(name)
		}
	}
	exporter, err := otlptracehttp.New(context.Background(),
		otlptracehttp.WithEndpointURL(shown),
		otlptracehttp.WithHTTPClient(&http.Client{Transport: collectorTransport{u}, Timeout: 10 * time.Second}),
		otlptracehttp.WithEncoding(otlptracehttp.EncodingJSON),
		otlptracehttp.WithRetry(otlptracehttp.RetryConfig{Enabled: false})) // retries would hold up newer spans
	if err != nil {
		return nil, nil, fmt.Errorf("--otlp: %w", err)
	}
	provider := sdktrace.NewTracerProvider(
		sdktrace.WithBatcher(&loggingExporter{SpanExporter: exporter, log: log.With("node", f.id, "collector", shown)},
			sdktrace.WithMaxQueueSize(maxQueuedSpans), sdktrace.WithBatchTimeout(time.Second)),
		sdktrace.WithResource(resource.NewSchemaless(attribute.String("service.name", "trivet"), attribute.String("service.instance.id", f.id))))
	return spanSink{provider.Tracer("trivet")}, func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = provider.Shutdown(ctx) // the remaining spans are dropped
	}, nil
}

// spanSink adapts a tracer to httpapi.SpanSink.
type spanSink struct{ tracer trace.Tracer }

func (k spanSink) Add(s httpapi.Span) {
	parent := trace.SpanContextConfig{TraceFlags: trace.FlagsSampled}
	parent.TraceID, _ = trace.TraceIDFromHex(s.TraceID) // httpapi has validated both
	parent.SpanID, _ = trace.SpanIDFromHex(s.ParentID)
	ctx := trace.ContextWithRemoteSpanContext(context.Background(), trace.NewSpanContext(parent))
	_, span := k.tracer.Start(ctx, s.Method+" "+s.Route, trace.WithSpanKind(trace.SpanKindServer), trace.WithTimestamp(s.Start),
		trace.WithAttributes(attribute.String("http.request.method", s.Method), attribute.String("http.route", s.Route),
			attribute.Int("http.response.status_code", s.Status)))
	if s.Status == 0 || s.Status >= 500 {
		span.SetStatus(codes.Error, "")
	}
	span.End(trace.WithTimestamp(s.End))
}

// collectorTransport sends requests to the complete URL. The library would drop its credentials and query.
// It also discards response bodies, which may quote those secrets and which the library would put in its errors.
type collectorTransport struct{ url *url.URL }

func (t collectorTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL = t.url
	resp, err := http.DefaultClient.Do(r)
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		return nil, withURL.Err // omit the URL, which may contain secrets
	}
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	if resp.StatusCode/100 != 2 {
		return nil, fmt.Errorf("the collector returned status %d", resp.StatusCode)
	}
	var result struct {
		PartialSuccess struct{ RejectedSpans json.Number } // OTLP allows a number or a string
	}
	_ = json.Unmarshal(body, &result) // any other body is a success
	if rejected, _ := result.PartialSuccess.RejectedSpans.Int64(); rejected > 0 {
		return nil, fmt.Errorf("the collector rejected %d of the spans", rejected)
	}
	return &http.Response{StatusCode: resp.StatusCode, Body: http.NoBody}, nil
}

// loggingExporter logs when the collector fails and when it recovers. It returns no errors, because the library's
// global handler would print each one to standard error. The library does not call it concurrently.
type loggingExporter struct {
	sdktrace.SpanExporter
	log     *slog.Logger
	failing bool
}

func (e *loggingExporter) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	err := e.SpanExporter.ExportSpans(ctx, spans)
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		err = withURL.Err // without the library's prefixes, which speak of retries
	}
	switch {
	case err != nil && !e.failing:
		e.log.Warn("cannot export spans; dropping them", "error", err)
	case err == nil && e.failing:
		e.log.Info("span export has recovered")
	}
	e.failing = err != nil
	return nil
}
