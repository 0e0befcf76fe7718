"""Find the third-party clients that the compatibility tests can run."""

from __future__ import annotations

from fnmatch import fnmatchcase
from pathlib import Path

from .client_config import DirectoryClient
from .result_types import Client

ROOT = Path(__file__).parent
CLIENT_PATTERNS = ("clients/*/client.toml", "applications/*/client.toml", "*/client.toml")


def all_clients() -> list[Client]:
    """Return a client for each ``client.toml`` under ``compat/``. Those in ``compat/clients/`` come first."""
    return [DirectoryClient(path.parent) for pattern in CLIENT_PATTERNS for path in sorted(ROOT.glob(pattern))]


def select(names: list[str], exclude: list[str] | None = None, *, fast: bool = False) -> list[Client]:
    """Return the clients that match a pattern in ``names`` and no pattern in ``exclude``.

    An empty ``names`` matches all clients. If ``fast`` is true, only clients with ``fast = true`` in their client.toml
    are returned. Raises LookupError for a pattern that matches no client.
    """
    known = all_clients()
    for name in [*names, *(exclude or [])]:
        if not any(fnmatchcase(client.name, name) for client in known):
            raise LookupError(f"unknown client {name}; choose from {', '.join(client.name for client in known)}")
    chosen = [client for client in known if not names or _matches(client, names)]
    return [client for client in chosen if (client.fast or not fast) and not _matches(client, exclude or [])]


def _matches(client: Client, names: list[str]) -> bool:
    return any(fnmatchcase(client.name, name) for name in names)
