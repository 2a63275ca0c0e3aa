package serve

import (
	"context"
	"fmt"
	"log/slog"

	"trivet/cmd/trivet/internal/otlp"
	"trivet/httpapi"
)

// spanSink adapts an otlp.Exporter to httpapi.SpanSink.
type spanSink struct{ *otlp.Exporter }

func (s spanSink) Add(span httpapi.Span) { s.Exporter.Add(otlp.Span(span)) }

// exportSpans starts the span exporter, or returns nil if there is no collector. end starts a final flush and
// returns a channel that is closed on completion. Calling end again is harmless.
func (f *serveFlags) exportSpans(log *slog.Logger) (_ httpapi.SpanSink, end func() <-chan struct{}, _ error) {
	done := make(chan struct{})
	if f.otlp == "" {
		close(done)
		return nil, func() <-chan struct{} { return done }, nil
	}
	e, err := otlp.New(f.otlp, "trivet", f.id, log.With("node", f.id))
	if err != nil {
		return nil, nil, fmt.Errorf("--otlp: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() { defer close(done); e.Run(ctx) }()
	return spanSink{e}, func() <-chan struct{} { cancel(); return done }, nil
}
