package main

import (
	"context"
	"fmt"
	"log/slog"
	"sync"

	"trivet/httpapi"
	"trivet/internal/otlp"
)

// spanSink passes the spans of requests on to the collector.
type spanSink struct{ *otlp.Exporter }

func (s spanSink) Add(span httpapi.Span) { s.Exporter.Add(otlp.Span(span)) }

// exportSpans returns what sends traced requests to the collector; nil if there is none. end sends the last ones.
func (f *serveFlags) exportSpans(log *slog.Logger) (_ httpapi.SpanSink, end func(), _ error) {
	if f.otlp == "" {
		return nil, func() {}, nil
	}
	e, err := otlp.New(f.otlp, "trivet", f.id, log.With("node", f.id))
	if err != nil {
		return nil, nil, fmt.Errorf("--otlp: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { e.Run(ctx) })
	return spanSink{e}, func() { cancel(); running.Wait() }, nil
}
