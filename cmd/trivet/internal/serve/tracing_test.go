package serve

import (
	"bytes"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"trivet/httpapi"
)

// spanBatch is the size of a full batch, which does not wait for further spans.
const spanBatch = sdktrace.DefaultMaxExportBatchSize

// startExporter starts an exporter, and returns a function that adds n spans to it.
func startExporter(t *testing.T, collector string, log io.Writer) (add func(n int), end func()) {
	sink, end, err := (&serveFlags{otlp: collector, id: "n1"}).exportSpans(slog.New(slog.NewTextHandler(log, nil)))
	require.NoError(t, err)
	t.Cleanup(end)
	return func(n int) {
		for range n {
			sink.Add(httpapi.Span{
				TraceID: "0af7651916cd43dd8448eb211c80319c", ParentID: "b7ad6b7169203331",
				Method: "GET", Route: "/v1/kv/{key}", Status: 503, Start: time.Unix(1, 5), End: time.Unix(2, 5),
			})
		}
	}, end
}

type collected struct {
	*http.Request
	body []byte
}

// startCollector returns the URL of a collector that accepts everything, and its first requests.
func startCollector(t *testing.T) (string, <-chan collected) {
	got := make(chan collected, 10)
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		got <- collected{r, body}
	}))
	t.Cleanup(collector.Close)
	return collector.URL, got
}

func TestSpansReachTheCollector(t *testing.T) {
	collector, got := startCollector(t)
	add, _ := startExporter(t, collector, io.Discard)
	add(spanBatch)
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
	r := <-got
	require.Equal(t, "/v1/traces", r.URL.Path)
	require.Equal(t, "application/json", r.Header.Get("Content-Type"))
	require.NoError(t, json.Unmarshal(r.body, &doc))
	spans := doc.ResourceSpans[0].ScopeSpans[0].Spans
	require.Len(t, spans, spanBatch)
	s := spans[0]
	require.Equal(t, "0af7651916cd43dd8448eb211c80319c", strings.ToLower(s.TraceID), "hex in OTLP is case-insensitive")
	require.Equal(t, "b7ad6b7169203331", strings.ToLower(s.ParentSpanID))
	require.Len(t, s.SpanID, 16)
	require.NotEqual(t, s.SpanID, spans[1].SpanID)
	require.Equal(t, "GET /v1/kv/{key}", s.Name)
	require.Equal(t, "1000000005", s.StartTimeUnixNano)
	require.Equal(t, "2000000005", s.EndTimeUnixNano)
	require.Equal(t, 2, s.Status.Code, "OTLP's code for an error")
}

func TestQueuedSpansAreFlushedAtShutdownToTheCompleteURL(t *testing.T) {
	collector, got := startCollector(t)
	add, end := startExporter(t, strings.Replace(collector, "//", "//user:password@", 1)+"/custom/?key=k", io.Discard)
	add(3)
	end()
	r := <-got
	require.Equal(t, 3, bytes.Count(r.body, []byte(`"traceId"`)))
	require.Equal(t, "/custom?key=k", r.RequestURI)
	user, password, _ := r.BasicAuth()
	require.Equal(t, "user:password", user+":"+password)
}

func TestSpanExportIgnoresOpenTelemetryVariables(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "authorization=other")
	t.Setenv("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip")
	t.Setenv("OTEL_RESOURCE_ATTRIBUTES", "team=other")
	collector, got := startCollector(t)
	add, end := startExporter(t, collector, io.Discard)
	add(1)
	end()
	r := <-got
	require.Empty(t, r.Header.Get("Authorization"))
	require.Contains(t, string(r.body), "service.instance.id")
	require.NotContains(t, string(r.body), "other")
}

func TestCollectorOutageIsLoggedOnceWithoutSecretsOrRetries(t *testing.T) {
	var requests atomic.Int64
	collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		switch requests.Add(1) {
		case 1:
			panic(http.ErrAbortHandler)
		case 2:
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer collector.Close()
	var log bytes.Buffer
	add, end := startExporter(t, strings.Replace(collector.URL, "//", "//secret:secret@", 1)+"?key=secret", &log)
	add(3 * spanBatch)
	end()
	require.EqualValues(t, 3, requests.Load())
	require.Equal(t, 1, strings.Count(log.String(), "cannot export spans"))
	require.Equal(t, 1, strings.Count(log.String(), "span export has recovered"))
	require.NotContains(t, log.String(), "secret")
}

// A proxy's error page may quote the request, including its credentials.
func TestRejectedExportIsLoggedWithItsStatusAndWithoutItsBody(t *testing.T) {
	for _, status := range []int{http.StatusUnauthorized, http.StatusTooManyRequests, http.StatusServiceUnavailable} {
		t.Run(strconv.Itoa(status), func(t *testing.T) {
			log := logOfOneExport(t, func(w http.ResponseWriter, r *http.Request) { http.Error(w, "cannot serve "+r.RequestURI, status) })
			require.NotContains(t, log, "secret")
			require.Contains(t, log, "the collector returned status "+strconv.Itoa(status))
		})
	}
}

func TestRejectedSpansAreLoggedWithoutTheCollectorsMessage(t *testing.T) {
	for _, count := range []string{`"1"`, `1`} {
		log := logOfOneExport(t, func(w http.ResponseWriter, r *http.Request) {
			io.WriteString(w, `{"partialSuccess":{"rejectedSpans":`+count+`,"errorMessage":"`+r.RequestURI+`"}}`)
		})
		require.Contains(t, log, "the collector rejected 1 of the spans")
		require.NotContains(t, log, "secret")
	}
}

func TestAcceptedExportIsNotLoggedAsAnOutage(t *testing.T) {
	for _, body := range []string{`{"partialSuccess":{"errorMessage":"a warning"}}`, `"OK"`} {
		require.Empty(t, logOfOneExport(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			io.WriteString(w, body)
		}), body)
	}
}

// logOfOneExport sends a span to a collector whose URL contains a secret, and returns the member's log.
func logOfOneExport(t *testing.T, respond http.HandlerFunc) string {
	collector := httptest.NewServer(respond)
	defer collector.Close()
	var log bytes.Buffer
	add, end := startExporter(t, collector.URL+"?key=secret", &log)
	add(1)
	end()
	return log.String()
}

func TestStuckCollectorBlocksNoRequest(t *testing.T) {
	unstuck := make(chan struct{})
	collector := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-unstuck }))
	t.Cleanup(collector.Close)
	defer close(unstuck)
	add, _ := startExporter(t, collector.URL, io.Discard)
	add(2 * maxQueuedSpans)
}

func TestCollectorMustBeAURL(t *testing.T) {
	for _, text := range []string{"127.0.0.1:4318", "grpc://127.0.0.1:4317", "http://"} {
		_, _, err := (&serveFlags{otlp: text}).exportSpans(slog.New(slog.DiscardHandler))
		require.ErrorContains(t, err, "expected a URL such as http://127.0.0.1:4318", text)
	}
}
