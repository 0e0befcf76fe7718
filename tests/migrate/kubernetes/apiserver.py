"""Read the API server metrics that show whether the server or its clients had to relist."""

from __future__ import annotations

import re
from collections import Counter
from typing import NamedTuple

from pyetcd.compat.kubernetes.api_client import Api

SAMPLE = re.compile(r"^(\w+)\{(.*)\} (\S+)$", re.MULTILINE)
RESOURCE = re.compile(r'\bresource="(.*?)"')


class Counters(NamedTuple):
    """Counts by resource since the API server started.

    - ``caches``: Watch cache initializations from etcd. Each one closes all watches of that resource.
    - ``lists``: List and WatchList requests from all clients, including the server's own informers.
    - ``unequal``: Failed consistency checks between a cache and etcd. The checks run every five minutes.
    """

    caches: Counter[str]
    lists: Counter[str]
    unequal: Counter[str]

    def since(self, before: Counters) -> Counters:
        """Return the difference to earlier counters."""
        return Counters(*(now - then for now, then in zip(self, before, strict=True)))


def counters(api: Api) -> Counters:
    """Read the counters from the API server's metrics."""
    samples = SAMPLE.findall(api.get("/metrics")["text"])

    def total(family: str, label: str = "") -> Counter[str]:
        found: Counter[str] = Counter()
        for name, labels, value in samples:
            if name == family and label in labels and (resource := RESOURCE.search(labels)):
                found[resource[1]] += int(float(value))
        return found

    return Counters(
        caches=total("apiserver_watch_cache_initializations_total"),
        lists=total("apiserver_request_total", 'verb="LIST"') + total("apiserver_watch_list_duration_seconds_count"),
        unequal=total("apiserver_storage_consistency_checks_total", 'status="failure"'),
    )
