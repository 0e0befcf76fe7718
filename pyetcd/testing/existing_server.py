"""Run tests against an existing server, which the tests neither start nor stop."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NoReturn, Self
from urllib.parse import urlsplit
from uuid import uuid4

from pyetcd.testing.base_server import AnyEtcd


class ExistingEtcd(AnyEtcd):
    """A substitute for ``Etcd`` that connects to an existing server instead of starting a server.

    Each instance has a unique key prefix in the attribute ``prefix``, and ``close`` deletes the keys under that prefix.

    Some attributes of ``Etcd``, such as ``faults``, need a server inside the test process and are not supported.

    Args:
        url: The client URL of the existing server.
        refused: A function that is called with the attribute's name when a test uses an unsupported attribute. The
            function must raise an exception.
    """

    def __init__(self, url: str, refused: Callable[[str], NoReturn]) -> None:
        super().__init__()
        self._url = url if "://" in url else f"http://{url}"
        self._refused = refused
        self.prefix = f"/tests/{uuid4().hex}"

    @property
    def url(self) -> str:
        return self._url

    @property
    def endpoint(self) -> str:
        """The client address as ``host:port``."""
        return urlsplit(self._url).netloc

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        self._refused(name)

    def __enter__(self) -> Self:
        """Return this object. The server is already running."""
        return self

    def start(self) -> Self:
        self._refused("start")

    def stop(self) -> None:
        self._refused("stop")

    def end(self) -> None:
        """Delete the test's keys. The server keeps running."""
        try:
            self.client().delete_all("")
        finally:
            self.close_clients()
