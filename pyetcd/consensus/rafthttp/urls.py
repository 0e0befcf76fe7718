"""Failover between the URLs of a peer. Each URL is used until a connection to it fails."""

from __future__ import annotations

from collections.abc import Sequence


class Urls:
    """The URLs of one peer. ``current`` is the URL to use for the next connection."""

    def __init__(self, urls: Sequence[str]) -> None:
        self._urls = tuple(urls)
        self._at = 0

    def replace(self, urls: Sequence[str]) -> bool:
        """Replace a peer's URLs with ``urls``.

        Return False if the new URLs are the same as the old URLs.
        """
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
        # An etcd member can commit an empty list. Connecting to "" fails, and is retried until the list is corrected.
        return self._urls[self._at] if self._urls else ""

    def failed(self, url: str) -> None:
        """Switch to the next URL, because a connection to ``url`` has failed.

        Do nothing if ``url`` is no longer the current URL, so that simultaneous failures cause only one switch.
        """
        if self._urls and url == self.current:
            self._at = (self._at + 1) % len(self._urls)
