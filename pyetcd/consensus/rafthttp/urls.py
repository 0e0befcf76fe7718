"""The URLs of a peer: one is used until it fails, then the next."""

from __future__ import annotations

from collections.abc import Sequence


class Urls:
    """The URLs of one peer.

    ``current`` is the one to use.
    """

    def __init__(self, urls: Sequence[str]) -> None:
        self._urls = tuple(urls)
        self._at = 0

    def replace(self, urls: Sequence[str]) -> bool:
        """Take these URLs; return False when the peer has them already."""
        if tuple(urls) == self._urls:
            return False
        self._urls = tuple(urls)
        self._at = 0
        return True

    @property
    def all(self) -> tuple[str, ...]:
        return self._urls

    @property
    def current(self) -> str:
        return self._urls[self._at]

    def failed(self, url: str) -> None:
        """Several connections may fail at one URL: only the first moves on."""
        if url == self.current:
            self._at = (self._at + 1) % len(self._urls)
