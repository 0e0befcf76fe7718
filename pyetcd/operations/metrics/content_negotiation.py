"""Chooses the exposition format from the Accept header, in the same way as Go's Prometheus library."""

from __future__ import annotations

from typing import NamedTuple

TEXT = "text/plain; version=0.0.4; charset=utf-8"
PROTOBUF = "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited"
_ESCAPINGS = frozenset(("allow-utf-8", "underscores", "dots", "values"))


class MediaRange(NamedTuple):
    """One media range in the Accept header."""

    kind: str
    parameters: dict[str, str]

    @property
    def rank(self) -> tuple[float, int]:
        """The key for sorting media ranges from the client's most preferred to its least preferred."""
        try:
            quality = float(self.parameters.get("q", "1"))
        except ValueError:
            quality = 0.0
        return -quality, self.kind.count("*")


def format_for(accept: str) -> str:
    """Return the Content-Type of the /metrics response for an Accept header.

    If the header has a valid ``escaping`` parameter, the result includes that parameter. The parameter selects how
    special characters in metric names are escaped. It does not change the response body, because etcd's metric names
    have no special characters.
    """
    escaping = "underscores"
    for kind, parameters in sorted(map(_range, accept.split(",")), key=lambda each: each.rank):
        if parameters.get("escaping") in _ESCAPINGS:
            escaping = parameters["escaping"]
        if _is_protobuf(kind, parameters):
            return f"{PROTOBUF}; escaping={escaping}"
        if kind == "text/plain" and parameters.get("version", "") in ("", "0.0.4"):
            break
    return f"{TEXT}; escaping={escaping}"


def _range(text: str) -> MediaRange:
    kind, *parameters = (part.strip(" ") for part in text.split(";"))
    pairs = (part.partition("=") for part in parameters)
    return MediaRange(kind, {name.strip(" "): value.strip(" ") for name, _, value in pairs})


def _is_protobuf(kind: str, parameters: dict[str, str]) -> bool:
    wanted = (parameters.get("proto"), parameters.get("encoding"))
    return kind == "application/vnd.google.protobuf" and wanted == ("io.prometheus.client.MetricFamily", "delimited")
