"""Checks that the optional ``tracing`` dependencies, which tracing.py imports, are installed."""

from __future__ import annotations

from importlib.util import find_spec

from pyetcd.errors import ConfigError

_PACKAGES = ("opentelemetry.sdk.trace", "opentelemetry.exporter.otlp.proto.grpc.trace_exporter")


def check_packages() -> None:
    """Raise ConfigError if the optional tracing libraries are not installed."""
    for name in _PACKAGES:
        try:
            found = find_spec(name) is not None
        except ModuleNotFoundError:
            found = False
        if not found:
            raise ConfigError(
                "--enable-distributed-tracing requires the optional `tracing` dependencies. "
                'Install "pyetcd-server[tracing]" with pip'
            )
