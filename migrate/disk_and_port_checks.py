"""Check the disk space, the storage quota and the ports for the new member on this machine."""

from __future__ import annotations

import errno
import os
import shutil
import socket
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlsplit

from .preflight_results import BLOCKER, OK, WARNING, Finding
from .ui.formatting import format_size

COPIES = 3  # disk space as a multiple of the source's size: the snapshot, the new data directory and the old one
DEFAULT_QUOTA = 2 << 30
NEARLY_FULL = 0.8


def free_space(folder: Path) -> tuple[Path, int]:
    """Return ``(directory, free bytes)`` for ``folder``.

    If ``folder`` does not exist, ``directory`` is the nearest parent directory that exists.
    """
    existing = next(each for each in (folder, *folder.parents) if each.exists())
    return existing, shutil.disk_usage(existing).free


def check_disk(data_dir: Path, source_bytes: int) -> Finding:
    existing, free = free_space(data_dir.absolute())
    if not (existing.is_dir() and os.access(existing, os.W_OK | os.X_OK)):
        return Finding("disk", BLOCKER, f"{existing} is not a writable directory; choose another --data-dir")
    text = f"{format_size(free)} free in {existing}, {format_size(COPIES * source_bytes)} required"
    if free > COPIES * source_bytes:
        return Finding("disk", OK, text)
    return Finding("disk", BLOCKER, f"{text}; free some space, or choose another --data-dir")


def sufficient_quota(source_bytes: int) -> int:
    """Return a storage quota in whole GiB that lets the source's data double."""
    return ((2 * source_bytes >> 30) + 1) << 30


def check_quota(quota_bytes: int, source_bytes: int) -> Finding:
    """Check that the new member's storage quota is larger than the source cluster's data (``source_bytes``).

    ``quota_bytes`` is the value of --quota-backend-bytes. The value 0 selects the default quota, and a negative value
    disables the quota.
    """
    quota = quota_bytes or DEFAULT_QUOTA
    flag = f"--quota-backend-bytes={sufficient_quota(source_bytes)}"
    if 0 < quota <= source_bytes:
        text = f"the source has {format_size(source_bytes)} of data, but the new member's quota is {format_size(quota)}"
        return Finding("quota", BLOCKER, f"{text}; the member needs {flag}")
    if 0 < quota * NEARLY_FULL <= source_bytes:
        text = f"the source's {format_size(source_bytes)} nearly fill the new member's quota of {format_size(quota)}"
        return Finding("quota", WARNING, f"{text}; the member needs {flag}")
    return Finding("quota", OK, "large enough" if quota > 0 else "unlimited")


def check_ports(listen_urls: Sequence[str]) -> Iterator[Finding]:
    """Check that the new member can listen on all of its TCP addresses at the same time."""
    urls = [each for each in listen_urls if urlsplit(each).scheme in ("http", "https")]
    with ExitStack() as sockets:
        problems = [f"cannot listen on {url}: {problem}" for url in urls if (problem := _try_listen(url, sockets))]
    yield from (Finding("ports", BLOCKER, each) for each in problems)
    if urls and not problems:
        yield Finding("ports", OK, f"the new member can listen on {', '.join(urls)}")


def _try_listen(url: str, sockets: ExitStack) -> str:
    """Try to listen on the address of ``url``.

    Return the reason for a failure, or "" on success. The socket stays open until the ExitStack ``sockets`` is closed.
    """
    parts = urlsplit(url)
    family = socket.AF_INET6 if ":" in (parts.hostname or "") else socket.AF_INET
    try:
        sockets.enter_context(socket.create_server((parts.hostname or "", parts.port or 0), family=family))
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            return "the port is already in use; choose another port, or stop the process that uses it"
        return (
            f"{os.strerror(error.errno or errno.EINVAL)}; choose a local address that this user has permission to "
            "listen on"
        )
    return ""
