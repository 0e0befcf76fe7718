"""Finds the reads that need a conversion webhook, and checks whether the API server can serve them."""

from __future__ import annotations

import json
from collections.abc import Iterator
from urllib.parse import quote

from pyetcd.state.mvcc.key_value_codec import value_of
from pyetcd.testing.kubernetes.api_client import CRDS, APIClient
from pyetcd.testing.kubernetes.checkpoint import Objects


class Conversions:
    """The converted versions of the CRDs among ``objects``.

    Attributes:
        resources: The path of each such version.
    """

    def __init__(self, api: APIClient, objects: Objects) -> None:
        self._api = api
        self.resources: list[str] = []
        self._samples: list[str] = []
        self._working: list[str] = []
        for group, version, plural in _converted_versions(objects):
            self.resources.append(f"/apis/{group}/{version}/{plural}")
            prefix = f"/registry/{group}/{plural}/".encode()
            if key := next((each for each in objects if each.startswith(prefix)), None):
                namespace, _, name = quote(key.removeprefix(prefix)).rpartition("/")
                scope = f"/namespaces/{namespace}" if namespace else ""
                self._samples.append(f"/apis/{group}/{version}{scope}/{plural}/{name}")

    def catch_up(self, revision: int) -> None:
        """Let the watch caches reach ``revision``. A cache that cannot convert an event ends all its watches."""
        query = f"resourceVersion={revision}&resourceVersionMatch=NotOlderThan&labelSelector=pyetcd-matches-nothing"
        paths = [*(f"{each}?{query}" for each in self.resources), *self._samples]
        self._working = [each for each in paths if self._api.send(each)[0] == 200]

    def have_recovered(self) -> bool:
        """Return whether the reads that worked in ``catch_up`` work again."""
        return all(self._api.send(each)[0] not in (429, 500) for each in self._working)


def _converted_versions(objects: Objects) -> Iterator[tuple[str, str, str]]:
    for key, kv in objects.items():
        if key.startswith(CRDS) and b'"Webhook"' in kv and (value := value_of(kv)).startswith(b"{"):
            definition = json.loads(value)
            spec, stored = definition["spec"], definition["status"]["storedVersions"]
            for version in spec["versions"] if spec["conversion"]["strategy"] == "Webhook" else ():
                if version["served"] and stored != [version["name"]]:
                    yield spec["group"], version["name"], spec["names"]["plural"]
