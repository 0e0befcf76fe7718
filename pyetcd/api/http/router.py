"""Routes HTTP requests to handlers, with host checks, CORS and path cleaning. This module does no I/O."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Mapping

from pyetcd.api.http.member_status import StatusSource
from pyetcd.api.http.response_writer import (
    BeginUpload,
    Done,
    Handler,
    PrefixHandler,
    Request,
    Response,
    ResponseWriter,
    http_error,
    method_not_allowed,
    not_found,
)
from pyetcd.base.log_interface import LineLog
from pyetcd.go_compat import url_paths
from pyetcd.transport.tls.client_identity import SecurePeer

_CORS = {
    "Access-Control-Allow-Headers": "accept, content-type, authorization",
    "Access-Control-Allow-Methods": "POST, GET, OPTIONS, PUT, DELETE",
}
_UNRECOGNIZED = """
etcd received your request, but the Host header was unrecognized.

To fix this, choose one of the following options:
- Enable TLS, then any HTTPS request will be allowed.
- Add the hostname you want to use to the whitelist in settings.
  - e.g. etcd --host-whitelist {host}

This requirement has been added to help prevent "DNS Rebinding" attacks (CVE-2018-5702).
"""


def version_handler(status: StatusSource, server_version: str) -> Handler:
    """Return the handler of ``/version``."""

    def handle(request: Request, done: Done) -> None:
        if request.method != "GET":
            done(method_not_allowed())
            return
        versions = {
            "etcdserver": server_version,
            "etcdcluster": status.cluster_version or "not_decided",
        }
        storage = status.storage_version
        if storage != "":
            versions["storage"] = storage or "unknown"
        body = json.dumps(versions, separators=(",", ":")).encode()
        done(Response(200, body, {"Content-Type": "application/json"}))

    return handle


def redirect(request: Request, location: str) -> Response:
    """Return a 307 redirect to ``location``, as Go's http.Redirect does.

    The response to a GET or HEAD request has a Content-Type header. Only the response to a GET request has a body.
    """
    headers = {"Location": location}
    if request.method in ("GET", "HEAD"):
        headers["Content-Type"] = "text/html; charset=utf-8"
    body = b""
    if request.method == "GET":
        body = f'<a href="{url_paths.escape_html(location)}">Temporary Redirect</a>.\n\n'.encode("latin-1")
    return Response(307, body, headers)


_OLD_PREFIX, _NEW_PREFIX = "/v3beta/", "/v3/"
_NAME_IGNORED = "CommonName of client sending a request against gateway will be ignored and not used as expected"


class HTTPRouter:
    """Finds the handler for an HTTP request.

    Args:
        prefixes: Maps a path prefix such as ``/v3/`` to the handler for all paths under that prefix.
        certificate_names_used: A function that returns whether the server identifies users by the common name in their
            client certificates. If so, the router rejects JSON gateway requests whose certificate has a common name,
            because the gateway cannot authenticate a user by that name.
        access_control: Whether the router checks the Host header, adds CORS headers and responds to OPTIONS requests
            itself. This is false for the metrics port and the peer port.
    """

    def __init__(
        self,
        handlers: Mapping[str, Handler],
        *,
        prefixes: Mapping[str, PrefixHandler] | None = None,
        cors: Collection[str] = ("*",),
        host_whitelist: Collection[str] = ("*",),
        log: LineLog,
        certificate_names_used: Callable[[], bool] = lambda: False,
        access_control: bool = True,
    ) -> None:
        self._certificate_names_used = certificate_names_used
        self._access_control = access_control
        self._exact = {url_paths.segments(path): handler for path, handler in handlers.items()}
        self._prefixes = {url_paths.segments(path)[:-1]: handler for path, handler in (prefixes or {}).items()}
        self._origins = frozenset(cors)
        self._hosts = frozenset(host_whitelist)
        self._log = log

    def body_limit(self, method: str, target: str) -> int:
        """Return the maximum number of body bytes that the handler of this request accepts."""
        try:
            written, _ = _path_and_query(target)
        except url_paths.BadTarget:
            return 0
        parts = url_paths.segments(written)
        if parts in self._exact:
            limit: int = getattr(self._exact[parts], "body_limit", 0)
            return limit
        tree = self._prefix_handler(parts)
        return 0 if tree is None else tree.body_limit(method, url_paths.unescape(written))

    def upload(self, target: str) -> BeginUpload | None:
        """Return the ``upload`` method of the handler for the path ``target``, or None if there is no such method.

        A handler has that method if it receives the request body in chunks instead of all at once.
        """
        begin: BeginUpload | None = getattr(self._exact.get(url_paths.segments(target)), "upload", None)
        return begin

    def handle(
        self, method: str, target: str, headers: dict[str, str], writer: ResponseWriter, body: bytes | None = b""
    ) -> None:
        """Handle one request. ``target`` is the request target (path and query), with one character per byte.

        Raises BadTarget if the target is invalid.
        """
        if self._access_control:
            rejection = self._rejection(target, headers, writer.peer)
            if rejection is not None:
                writer.respond(rejection)
                return
            writer.add_headers(self._cors(headers.get("origin", "")))
        self._dispatch(method, target, headers, writer, body)

    def _rejection(self, target: str, headers: dict[str, str], peer: str) -> Response | None:
        """Return an error response if the request must be rejected for security reasons, or None otherwise.

        - Without TLS, the Host header must name an allowed host.
        - With TLS and certificate authentication, a JSON gateway request must not use a client certificate that has a
          common name. The gateway cannot authenticate a client by that name.
        """
        if isinstance(peer, SecurePeer):
            named = peer.common_name and self._certificate_names_used()
            ignored = named and url_paths.unescape(_path_and_query(target)[0]).startswith(_NEW_PREFIX)
            return http_error(400, _NAME_IGNORED) if ignored else None
        host = hostname(url_paths.authority(target) or headers.get("host", ""))
        if self._host_allowed(host):
            return None
        self._log.warn("rejecting HTTP request to prevent DNS rebinding attacks", host=host)
        return http_error(421, _UNRECOGNIZED.format(host=json.dumps(host)))

    def _dispatch(
        self, method: str, target: str, headers: dict[str, str], writer: ResponseWriter, body: bytes | None
    ) -> None:
        if target == "*":
            writer.respond(Response(400, headers={"Connection": "close"}, close=True))
            return
        if method == "CONNECT" and not target.startswith("/"):
            target = "/" + target
        written, query = _path_and_query(target)
        request = Request(method, url_paths.unescape(written), query, headers, body)
        if method == "OPTIONS" and self._access_control:
            writer.respond(Response(200))
            return
        # CONNECT requests a tunnel to another server, so its path is not cleaned.
        cleaned = written if method == "CONNECT" else url_paths.clean(written)
        parts = url_paths.segments(cleaned)
        if parts in self._prefixes:
            path = request.path if method == "CONNECT" else url_paths.clean(request.path)
            location = url_paths.redirect_location(path + "/", query)
            writer.respond(redirect(request, location))
        elif cleaned != written:
            writer.respond(redirect(request, url_paths.redirect_location(cleaned, query)))
        else:
            self._call_handler(parts, request, writer)

    def _call_handler(self, parts: tuple[str, ...], request: Request, writer: ResponseWriter) -> None:
        handler = self._exact.get(parts)
        tree = None if handler is not None else self._prefix_handler(parts)
        if tree is not None:
            tree(request, writer)
        else:
            (handler or _missing)(request, writer.respond)

    def _prefix_handler(self, parts: tuple[str, ...]) -> PrefixHandler | None:
        for prefix, tree in self._prefixes.items():
            if len(parts) > len(prefix) and parts[: len(prefix)] == prefix:
                return tree
        return None

    def _host_allowed(self, host: str) -> bool:
        return not self._hosts or "*" in self._hosts or host in self._hosts

    def _cors(self, origin: str) -> dict[str, str]:
        if not self._origins or "*" in self._origins:
            return {**_CORS, "Access-Control-Allow-Origin": "*"}
        return {**_CORS, "Access-Control-Allow-Origin": origin} if origin in self._origins else {}


def _path_and_query(target: str) -> tuple[str, str]:
    """Return the escaped path and the query of an HTTP request target.

    The legacy prefix /v3beta/ is replaced with /v3/.
    """
    written, query = url_paths.split_target(target)
    path = url_paths.unescape(written)
    if path.startswith(_OLD_PREFIX):
        return url_paths.escape(path.replace(_OLD_PREFIX, _NEW_PREFIX, 1)), query
    return written, query


def _missing(request: Request, done: Done) -> None:
    done(not_found())


def hostname(host: str) -> str:
    """Return a Host header without its port."""
    if host.startswith("["):
        return host[1:].partition("]")[0]
    name, colon, _port = host.rpartition(":")
    return name if colon and ":" not in name else host
