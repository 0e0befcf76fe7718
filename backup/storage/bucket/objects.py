"""The objects below a prefix of a bucket, with obstore's errors as those of a Storage."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import timedelta
from errno import EIO
from pathlib import Path
from typing import TYPE_CHECKING

from obstore.exceptions import AlreadyExistsError, BaseError, PreconditionError
from obstore.store import from_url

from ...errors import FileGone

if TYPE_CHECKING:
    from obstore import UpdateVersion
    from obstore.store import RetryConfig

RETRIES: RetryConfig = {"max_retries": 5, "retry_timeout": timedelta(seconds=60)}
PIECE_BYTES = 5 << 20
"""Large files travel in pieces, because each request has 30 seconds."""
PIECES_AT_ONCE = 2
_QUERY = re.compile(r"(https?://[^\s?]+)\?\S+")
_CAUSE = re.compile(r'\b(?:message: "([^"]+)"|(TimedOut|InvalidCertificate|BadScheme))')
MEANINGS = {"BadScheme": "an endpoint without TLS needs AWS_ALLOW_HTTP=true, or the same with AZURE_ or GOOGLE_"}


class Objects:
    """Takes endpoint and credentials from the environment.  Every method raises OSError."""

    def __init__(self, url: str) -> None:
        self.url = url
        with self._naming():
            self._store = from_url(url, retry_config=RETRIES)

    def sizes(self) -> dict[str, int]:
        """Return the bytes of each object by its name, and 0 for each deeper prefix."""
        with self._naming():
            found = self._store.list_with_delimiter()
        sizes = {each["path"]: each["size"] for each in found["objects"] if each["path"]}  # not the folder's marker
        return sizes | {f"{each}/": 0 for each in found["common_prefixes"]}

    def get(self, name: str) -> tuple[bytes, UpdateVersion]:
        """Raises FileGone."""
        with self._reading(name):
            found = self._store.get(name)
            version: UpdateVersion = {"e_tag": found.meta["e_tag"]}
            if found.meta["version"]:  # a write refuses None here
                version["version"] = found.meta["version"]
            return bytes(found.bytes()), version

    def pieces(self, name: str) -> Iterator[bytes]:
        """Raises FileGone."""
        with self._reading(name):
            size = self._store.head(name)["size"]
            for start in range(0, size, PIECE_BYTES):
                yield bytes(self._store.get_range(name, start=start, end=min(start + PIECE_BYTES, size)))

    def put(self, name: str, content: bytes | Path) -> None:
        with self._naming(name):
            self._store.put(name, content, chunk_size=PIECE_BYTES, max_concurrency=PIECES_AT_ONCE)

    def swap(self, name: str, data: bytes, version: UpdateVersion | None) -> bool:
        """Write an object if it has this version, or with None if it is missing; return whether that was confirmed.

        A write whose answer was lost is repeated and then refused: it has happened although False is returned.
        """
        with self._naming(name), suppress(AlreadyExistsError, PreconditionError):
            self._store.put(name, data, mode=version or "create")
            return True
        return False

    def delete(self, name: str) -> None:
        with self._naming(name), suppress(FileNotFoundError):
            self._store.delete(name)

    @contextmanager
    def _reading(self, name: str) -> Iterator[None]:
        with self._naming(name):
            try:
                yield
            except FileNotFoundError:
                raise FileGone(f"{self.url}/{name} is not there any more") from None

    @contextmanager
    def _naming(self, name: str = "") -> Iterator[None]:
        try:
            yield
        except (BaseError, OSError, ValueError) as problem:
            raise OSError(EIO, _one_line(problem), f"{self.url}/{name}".rstrip("/")) from None


def _one_line(problem: Exception) -> str:
    """Return the error with its deepest cause, without durations, and without queries, which may hold a signature."""
    text, _, details = str(problem).partition("Debug source:")
    text = re.sub(r" in [\d.]+\w?s\b.*? - ", ": ", _QUERY.sub(r"\1", " ".join(text.split())))
    text = re.sub(r"<\?xml.*?<Code>(.*?)</Code>.*", r"\1", text)
    causes = ["".join(each) for each in _CAUSE.findall(details)]
    return f"{text} ({MEANINGS.get(causes[-1], causes[-1])})" if causes else text
