"""Reads the memory limit of a Linux control group (cgroup)."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path, PurePosixPath

_UNLIMITED = 1 << 62  # cgroup v1 reports the absence of a limit as a number close to 2**63


def cgroup_memory_limit(process: Path = Path("/proc/self")) -> int | None:
    """Return the lowest memory limit of the process's cgroup and its ancestors, or None if no limit can be read."""
    limits = []
    with suppress(OSError, ValueError):
        for file in _limit_files(process):
            with suppress(OSError, ValueError):  # cgroup v2 has "max" in the file, and no file at its root
                limits.append(_read_limit(file))
    return min((limit for limit in limits if limit < _UNLIMITED), default=None)


def _read_limit(file: Path) -> int:
    text = file.read_text()
    if file.name == "memory.stat":  # In cgroup v1, this is how a container sees the limit of a hidden ancestor.
        text = text.partition("hierarchical_memory_limit ")[2].partition("\n")[0]
    return int(text)


def _limit_files(process: Path) -> Iterator[Path]:
    groups = {}
    for line in (process / "cgroup").read_text(errors="surrogateescape").splitlines():
        _, controllers, path = line.split(":", 2)
        groups.update(dict.fromkeys(controllers.split(","), PurePosixPath(path)))
    for line in (process / "mountinfo").read_text(errors="surrogateescape").splitlines():
        mount, _, file_system = line.partition(" - ")
        kind, *_, options = file_system.split(" ")
        if kind == "cgroup2":
            group, names = groups.get(""), ("memory.max", "memory.high")
        elif kind == "cgroup" and "memory" in options.split(","):
            group, names = groups.get("memory"), ("memory.limit_in_bytes", "memory.stat")
        else:
            continue
        # In a container, the mount often starts at the container's own cgroup.
        root, directory = (field.replace(r"\040", " ").replace(r"\134", "\\") for field in mount.split(" ")[3:5])
        if group is not None and group.is_relative_to(root):
            below = group.relative_to(root)
            yield from (Path(directory, each, name) for each in (below, *below.parents) for name in names)
