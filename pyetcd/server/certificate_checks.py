"""Checks a member's certificates at startup, before an import, and in a migration plan."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from pyetcd.operations.config.config import Config
from pyetcd.operations.config.urls import Url
from pyetcd.transport.tls.settings import TLSInfo

if TYPE_CHECKING:
    from pyetcd.transport.tls.self_test import Problem


def check_client_tls(config: Config, cert_file: str = "", key_file: str = "") -> list[Problem]:
    """Return the problems of the client port. ``cert_file`` and ``key_file`` may name a known client's certificate."""
    urls = (*config.listen_client_urls, *config.listen_client_http_urls, *config.inherited_client_urls)
    if not _is_used(config.client_tls, (*urls, *config.listen_metrics_urls)):
        return []
    from pyetcd.transport.tls.self_test import client_problems, login_problems

    logins = [login_problems(config.client_tls, cert_file, key_file)] if cert_file else []
    return _collect("client", client_problems(config.client_tls), *logins)


def check_peer_tls(config: Config, peer_urls: Iterable[str] = ()) -> list[Problem]:
    """Return the problems of the peer connections of a member that advertises ``peer_urls``."""
    if not _is_used(config.peer_tls, config.listen_peer_urls):
        return []
    from pyetcd.transport.tls.self_test import peer_problems

    hosts = [(url.hostname or "").partition("%")[0] for url in map(urlsplit, peer_urls) if url.scheme == "https"]
    return _collect("peer", peer_problems(config.peer_tls, hosts))


def _is_used(info: TLSInfo, urls: Iterable[Url]) -> bool:
    return not (info.self_signed or info.empty) and any(url.is_secure for url in urls)


def _collect(side: str, *checks: Iterator[Problem]) -> list[Problem]:
    from pyetcd.transport.tls.certificate_files import TLSError
    from pyetcd.transport.tls.self_test import Problem

    try:
        return list(dict.fromkeys(problem for check in checks for problem in check))
    except (TLSError, OSError, ValueError) as error:
        return [Problem(f"a file in the {side} TLS flags is unusable: {error}. Correct the file or the flag")]
