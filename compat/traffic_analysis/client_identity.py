"""Identify the client that sent a request."""

from __future__ import annotations

from functools import lru_cache
from typing import NamedTuple

from pyetcd.backup.value_format import escape_unprintable
from pyetcd.traffic_recording.records import Origin

MAX_CLIENTS = 1000
MAX_TEXT_LENGTH = 200


class ClientIdentity(NamedTuple):
    """The host, user and user agent that identify a client. Connections with the same values count as one client.

    The fields contain only printable characters.
    """

    host: str
    user: str = ""
    user_agent: str = ""

    def __str__(self) -> str:
        address = f"{self.user}@{self.host}" if self.user else self.host
        return f"{address} ({self.user_agent})" if self.user_agent else address

    @property
    def short_name(self) -> str:
        """The client's display name, with the user agent shortened to its first word."""
        return str(self._replace(user_agent=self.user_agent.partition(" ")[0]))


OTHERS = ClientIdentity("(other clients)")


class ClientRegistry:
    """A registry of the clients that appear in a recording.

    To limit memory usage, all clients after the first MAX_CLIENTS share the single identity OTHERS.
    """

    def __init__(self) -> None:
        self._known: set[ClientIdentity] = set()

    def identify(self, origin: Origin) -> ClientIdentity:
        client = _client(origin.client, origin.user, origin.user_agent)
        if client not in self._known:
            if len(self._known) >= MAX_CLIENTS:
                return OTHERS
            self._known.add(client)
        return client


@lru_cache(maxsize=MAX_CLIENTS)
def _client(address: str, user: str, user_agent: str) -> ClientIdentity:
    host = address.rpartition(":")[0] or address or "(unknown address)"
    return ClientIdentity(*(escape_unprintable(text[:MAX_TEXT_LENGTH]) for text in (host, user, user_agent)))
