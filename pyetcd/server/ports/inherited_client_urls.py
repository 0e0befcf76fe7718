"""Serves the client URLs of a removed member, so that clients with a fixed endpoint list keep working.

The option --inherited-client-urls gives the client URLs of the removed member. The option --inherited-from gives its
peer URLs, which identify the removed member in the member list.

The local member listens on the inherited client URLs only while both conditions are true:

- The local member is a voter.
- The removed member is absent from the member list. If the removed member joins again, it needs its addresses back.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.operations.config.urls import Url
from pyetcd.server.member_builder import MemberParts
from pyetcd.server.ports.accept_connections import Ports
from pyetcd.server.ports.listeners import ListenError, Listeners
from pyetcd.transport.net.address import CannotListen
from pyetcd.transport.net.server_port import Port

POLL_SECONDS = 0.1


class InheritedAddresses:
    """Opens and closes the ports for --inherited-client-urls, which are the client URLs of a removed member.

    From ``start`` until ``stop``, this class periodically checks whether this member should serve those URLs.
    """

    def __init__(self, parts: MemberParts, listeners: Listeners, ports: Ports) -> None:
        self._urls = parts.config.inherited_client_urls
        self._from = {str(url) for url in parts.config.inherited_from}
        self._member = parts.member
        self._log = parts.log
        self._listeners = listeners
        self._ports = ports
        self._open: dict[Url, Port] = {}
        self._refused: set[Url] = set()
        self._cancel: Callable[[], object] = bool

    def start(self) -> None:
        if self._urls:
            self._poll()

    def stop(self) -> None:
        """Stop the periodic check that decides whether this member should listen on the --inherited-client-urls.

        This method does not close the ports that are already open. They are closed with this member's other ports.
        """
        self._cancel()

    def _poll(self) -> None:
        self._cancel = self._member.later(POLL_SECONDS, self._poll)
        if self._may_listen():
            for url in self._urls:
                if url not in self._open:
                    self._try_listen(url)
        elif self._open:
            self._close_listeners()

    def _may_listen(self) -> bool:
        """Return whether this member may listen on the URLs in --inherited-client-urls.

        This member must be a voter, and the URLs' previous owner must have been removed from the cluster. It is not
        enough that the previous owner is down, because that member needs the URLs again when it restarts.
        """
        members = self._member.membership.members
        own = members.get(self._member.id)
        if own is None or own.is_learner:
            return False
        return not any(self._from.intersection(each.peer_urls) for each in members.values())

    def _try_listen(self, url: Url) -> None:
        """Try to listen on ``url``, which is one of the --inherited-client-urls.

        The attempt fails if the replaced member is still listening on the URL. This method logs only the first failure.
        A periodic check calls this method again later.
        """
        try:
            self._open[url] = self._ports.open_client(self._listeners.bind_client(url))
        except (CannotListen, ListenError) as error:
            if url not in self._refused:
                self._refused.add(url)
                self._log.warn(
                    "cannot listen on a URL from --inherited-client-urls yet; retrying. If the removed member's "
                    "process is still running, stop that process",
                    url=str(url),
                    error=str(error),
                )

    def _close_listeners(self) -> None:
        """Close the listeners. Existing client connections stay open."""
        self._log.info("closing the listeners on --inherited-client-urls", urls=[str(url) for url in self._open])
        for port in self._open.values():
            port.close_listener()
        self._open.clear()
        self._refused.clear()
