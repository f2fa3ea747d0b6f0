"""Converts between an OpenTelemetry context and headers. OpenTelemetry is imported on first use."""

import sys
from functools import cache
from importlib import import_module
from typing import Any

from .report import warn

__all__ = ["continue_trace", "current_trace", "extract", "inject", "propagators"]


@cache
def propagators() -> tuple[Any, ...]:
    """Returns the program's propagators, after the W3C one, whose header the broker reads."""
    w3c = import_module("opentelemetry.trace.propagation.tracecontext")
    return w3c.TraceContextTextMapPropagator(), import_module("opentelemetry.propagate")


def inject(headers: dict[str, str], context: Any) -> None:
    """Adds a context to `headers`. None stands for the current context."""
    for propagator in propagators():
        propagator.inject(headers, context)


def extract(headers: dict[str, str]) -> Any:
    """Returns the context in `headers`."""
    context = import_module("opentelemetry.context").Context()
    for propagator in propagators():
        context = propagator.extract(headers, context)
    return context


def current_trace() -> dict[str, str]:
    """Returns the current span and baggage as headers, which are empty outside a trace."""
    headers: dict[str, str] = {}
    trace = sys.modules.get("opentelemetry.trace")
    try:
        if trace is not None and trace.get_current_span().get_span_context().is_valid:
            inject(headers, None)
    except Exception as error:  # a broken propagator must not fail the job
        warn(f"cannot pass the trace to a process pool: {error}")
    return headers


def continue_trace(headers: dict[str, str]) -> None:
    """Makes a result of `current_trace` current for the rest of the calling context."""
    try:
        if headers:
            import_module("opentelemetry.context").attach(extract(headers))
    except Exception as error:
        warn(f"cannot continue the trace in a process pool: {error}")
