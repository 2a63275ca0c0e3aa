// Package otlp exports spans to an OpenTelemetry collector as JSON over HTTP (OTLP 1.x). It never
// blocks a request: spans are dropped if the queue is full.
package otlp

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// Span describes one served request.
type Span struct {
	// TraceID and ParentID are in hex: 32 and 16 digits.
	TraceID, ParentID string
	Method, Route     string
	// Status is the HTTP status, or 0 if there was no response.
	Status     int
	Start, End time.Time
}

const (
	// queued is the queue capacity, and batch the maximum number of spans per request.
	queued, batch = 4096, 512
	// pause is the longest time that a span waits for its batch to fill.
	pause = time.Second
	// timeout limits each request to the collector.
	timeout = 10 * time.Second
	// flushTimeout limits the final flush at shutdown.
	flushTimeout = time.Second
)

// Exporter sends spans to a collector. It is safe for concurrent use.
type Exporter struct {
	url, service, instance string
	shown                  string // url without credentials or query, for logs
	spans                  chan Span
	log                    *slog.Logger
	http                   *http.Client
}

// New returns an Exporter for a collector URL, whose path defaults to /v1/traces. instance identifies
// this process within the service. The caller must call Run.
func New(collector, service, instance string, log *slog.Logger) (*Exporter, error) {
	u, err := url.Parse(collector)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, errors.New("expected a URL such as http://127.0.0.1:4318")
	}
	if u.Path = strings.TrimRight(u.Path, "/"); u.Path == "" {
		u.Path = "/v1/traces"
	}
	return &Exporter{u.String(), service, instance, u.Scheme + "://" + u.Host + u.Path, make(chan Span, queued), log, &http.Client{Timeout: timeout}}, nil
}

// Add queues a span, or drops it if the queue is full.
func (e *Exporter) Add(s Span) {
	select {
	case e.spans <- s:
	default:
	}
}

// Run exports spans until ctx is done, then flushes for up to a second. It logs failures and
// recoveries of the collector.
func (e *Exporter) Run(ctx context.Context) {
	sending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(flushTimeout, cancel) })()
	for failing := false; sending.Err() == nil; {
		spans := e.gather(ctx)
		if len(spans) == 0 {
			return
		}
		err := e.send(sending, spans)
		switch {
		case err != nil && !failing:
			e.log.Warn("cannot export spans; dropping them", "collector", e.shown, "error", err)
		case err == nil && failing:
			e.log.Info("span export has recovered", "collector", e.shown)
		}
		failing = err != nil
	}
}

// gather collects one batch. Once ctx is done, it returns the queued spans, if any, without waiting.
func (e *Exporter) gather(ctx context.Context) (spans []Span) {
	var due <-chan time.Time
	for len(spans) < batch {
		select {
		case s := <-e.spans:
			if spans = append(spans, s); due == nil {
				due = time.After(pause)
			}
		case <-due:
			return spans
		case <-ctx.Done():
			if len(e.spans) == 0 {
				return spans
			}
		}
	}
	return spans
}

func (e *Exporter) send(ctx context.Context, spans []Span) error {
	body, err := json.Marshal(e.document(spans))
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := e.http.Do(req)
	if whole := (*url.Error)(nil); errors.As(err, &whole) {
		return whole.Err // omit the URL, which may contain secrets
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, 64<<10)) // drain the body, so that the connection is reused
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("the collector returned status %d", resp.StatusCode)
	}
	return nil
}

// object is a JSON object in an OTLP document.
type object = map[string]any

const (
	kindServer  = 2
	statusError = 2
)

func (e *Exporter) document(spans []Span) object {
	list := make([]object, len(spans))
	for i, s := range spans {
		span := object{
			"traceId":           s.TraceID,
			"spanId":            fmt.Sprintf("%016x", rand.Uint64()|1), // never zero
			"parentSpanId":      s.ParentID,
			"name":              s.Method + " " + s.Route,
			"kind":              kindServer,
			"startTimeUnixNano": strconv.FormatInt(s.Start.UnixNano(), 10),
			"endTimeUnixNano":   strconv.FormatInt(s.End.UnixNano(), 10),
			"attributes": []object{
				attribute("http.request.method", s.Method),
				attribute("http.route", s.Route),
				{"key": "http.response.status_code", "value": object{"intValue": strconv.Itoa(s.Status)}},
			},
		}
		if s.Status == 0 || s.Status >= 500 {
			span["status"] = object{"code": statusError}
		}
		list[i] = span
	}
	return object{"resourceSpans": []object{{
		"resource":   object{"attributes": []object{attribute("service.name", e.service), attribute("service.instance.id", e.instance)}},
		"scopeSpans": []object{{"scope": object{"name": e.service}, "spans": list}},
	}}}
}

func attribute(key, value string) object {
	return object{"key": key, "value": object{"stringValue": value}}
}
