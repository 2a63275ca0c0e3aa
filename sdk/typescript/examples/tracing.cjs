// Traces a client with OpenTelemetry: new Trivet(require('./tracing.cjs')).
// Keys may be session IDs, so spans have neither keys nor the messages of errors.
const { context, propagation, SpanKind, SpanStatusCode, trace } = require('@opentelemetry/api');

exports.onCall = ({ op, start, duration, failedAttempts, error }) => {
  if (!trace.getActiveSpan()) return; // such as an idle worker's poll
  const attributes = { 'db.system.name': 'trivet', 'trivet.failed_attempts': failedAttempts };
  const span = trace.getTracer('trivet').startSpan(op, { kind: SpanKind.CLIENT, startTime: start, attributes });
  if (error) span.setAttribute('error.type', error.code).setStatus({ code: SpanStatusCode.ERROR });
  span.end(start.getTime() + duration);
};

exports.traceparent = () => {
  const headers = {};
  propagation.inject(context.active(), headers);
  return headers.traceparent;
};
