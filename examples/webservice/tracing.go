package main

import (
	"context"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"trivet/client"
)

// traced adds a span for each call that is part of a trace. It records no keys, since they may be session IDs.
func traced(cfg client.Config) client.Config {
	cfg.Traceparent = func(ctx context.Context) string {
		headers := propagation.MapCarrier{}
		propagation.TraceContext{}.Inject(ctx, headers)
		return headers["traceparent"]
	}
	cfg.OnCall = func(ctx context.Context, call client.CallInfo) {
		if !trace.SpanContextFromContext(ctx).IsValid() {
			return
		}
		_, span := otel.Tracer("trivet").Start(ctx, "trivet "+call.Op, trace.WithTimestamp(call.Start), trace.WithSpanKind(trace.SpanKindClient))
		if call.Err != nil {
			span.SetStatus(codes.Error, "") // the message names the key
		}
		span.End()
	}
	return cfg
}
