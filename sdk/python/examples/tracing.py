"""Traces a client with OpenTelemetry: `Client(**HOOKS)`, or `TRIVET = HOOKS` in Django's settings.

Keys may be session IDs, so spans have neither keys nor the messages of errors.
"""

from opentelemetry import propagate, trace

from trivet import CallInfo

tracer = trace.get_tracer("trivet")


def on_call(call: CallInfo) -> None:
    if not trace.get_current_span().get_span_context().is_valid:
        return  # such as an idle worker's poll
    attributes = {"db.system.name": "trivet", "trivet.failed_attempts": call.failed_attempts}
    span = tracer.start_span(
        call.op, kind=trace.SpanKind.CLIENT, start_time=int(call.start * 1e9), attributes=attributes
    )
    if call.error:
        span.set_attribute("error.type", call.error.code)
        span.set_status(trace.StatusCode.ERROR)
    span.end()


def traceparent() -> str | None:
    headers: dict[str, str] = {}
    propagate.inject(headers)
    return headers.get("traceparent")


HOOKS = {"on_call": on_call, "traceparent": traceparent}
