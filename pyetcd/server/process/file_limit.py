"""Raises the limit on open files to the hard limit, as Go programs do."""

from __future__ import annotations

import resource

from pyetcd.operations.logs.logger import Logger

MIN_OPEN_FILES = 150
_OPEN_MAX = 10_240
"""The actual maximum on macOS when it reports that there is no limit."""


def raise_file_limit(log: Logger) -> bool:
    """Raise the limit on open files. If the limit is still too low for a member, log etcd's message and return
    False.
    """
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    except ValueError:
        resource.setrlimit(resource.RLIMIT_NOFILE, (_OPEN_MAX, hard_limit))
    enough = hard_limit == resource.RLIM_INFINITY or hard_limit > MIN_OPEN_FILES
    if not enough:
        text = "file descriptor limit of etcd process is too low; please set higher"
        log.fatal(text, limit=hard_limit, recommended_limit=MIN_OPEN_FILES)
    return enough
