"""The samples of one metric family during a scrape.

A scrape has well over a thousand samples, whose names and labels rarely change. Unlike the classes of
prometheus_client, these classes reuse the formatted names and labels in later scrapes.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache
from typing import Final, NamedTuple, Protocol

from prometheus_client.samples import Sample

CACHED_SERIES: Final = 4096

Labels = tuple[tuple[str, str], ...]


class Series(NamedTuple):
    """The name and labels of a time series. ``text`` has both in the Prometheus text format."""

    name: str
    labels: Labels
    text: str


@lru_cache(CACHED_SERIES)
def series(name: str, labels: Labels) -> Series:
    pairs = ",".join(f'{label}="{_escaped(value)}"' for label, value in sorted(labels))
    return Series(name, labels, f"{name}{{{pairs}}}" if labels else name)


@lru_cache(CACHED_SERIES)
def series_by_label(name: str, labels: Labels, label: str, values: tuple[str, ...]) -> tuple[Series, ...]:
    """Return one series for each of the ``values`` of an additional ``label``."""
    return tuple(series(name, (*labels, (label, value))) for value in values)


def _escaped(text: str) -> str:
    return text.replace("\\", "\\\\").replace("\n", "\\n").replace('"', '\\"')


class Metric:
    """A metric family. The parallel lists ``series`` and ``values`` have one item per sample."""

    __slots__ = ("documentation", "name", "series", "type", "values")

    def __init__(self, name: str, documentation: str, kind: str) -> None:
        self.name = name
        self.documentation = documentation
        self.type = kind
        self.series: list[Series] = []
        self.values: list[float] = []

    def add_sample(self, name: str, labels: Mapping[str, str], value: float) -> None:
        self.series.append(series(name, tuple(labels.items())))
        self.values.append(value)

    def add_samples(self, added: Sequence[Series], values: Sequence[float]) -> None:
        if len(added) != len(values):
            raise ValueError(f"{self.name} has {len(added)} series, but got {len(values)} values")
        self.series += added
        self.values += values

    @property
    def samples(self) -> list[Sample]:
        pairs = zip(self.series, self.values, strict=True)
        return [Sample(each.name, dict(each.labels), value) for each, value in pairs]


class Collector(Protocol):
    def collect(self) -> Iterable[Metric]:
        """Return the metric families with their current values."""
