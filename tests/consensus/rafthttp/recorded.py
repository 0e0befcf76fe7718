"""Parses the peer traffic that record.py recorded from etcd members."""

from __future__ import annotations

import gzip
from pathlib import Path

from pyetcd.consensus.rafthttp.chunked_encoding import Unchunker

TESTDATA = Path(__file__).parent / "testdata"


def recorded(name: str) -> tuple[dict[str, str], bytes]:
    """Return the headers and body of a recording, such as ``msgapp.answer``. The header ``""`` has the first line."""
    data = gzip.decompress((TESTDATA / f"{name}.gz").read_bytes())
    head, _, body = data.partition(b"\r\n\r\n")
    first, *lines = head.decode().split("\r\n")
    headers = {name.lower(): value for name, _, value in (line.partition(": ") for line in lines)}
    if headers.get("transfer-encoding") == "chunked":
        body = Unchunker().feed(body)
    return {"": first, **headers}, body
