"""Check that a page and its count come from one revision while other clients write."""

from __future__ import annotations

import time

from pyetcd.pb.rpc_pb2 import RangeRequest, RangeResponse

from .workload import Client


class PagingClient(Client):
    """Reads a first page, and then the whole list at that page's revision. ``mismatch`` describes a contradiction."""

    mismatch = ""

    def run_for(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        self.call("list", b"")
        while (left := end - time.monotonic()) > 0:
            time.sleep(min(left, self._load.pause))
            self.call("list", b"")

    def _list(self, key: bytes, value: bytes, expected: int) -> tuple[object, ...]:
        request = RangeRequest(key=self._load.prefix, range_end=self._load.range_end, limit=1)
        page = self._send("KV/Range", request, RangeResponse)
        request.limit, request.revision = 0, page.header.revision
        pairs = self._send("KV/Range", request, RangeResponse).kvs
        found, listed = ([(pair.key, pair.mod_revision) for pair in each] for each in (page.kvs, pairs[:1]))
        if (found, page.count) != (listed, len(pairs)):
            self.mismatch = (
                f"a page at revision {request.revision} had {found} and count {page.count}, but the list at that "
                f"revision has {len(pairs)} keys and starts with {listed}"
            )
        return ()
