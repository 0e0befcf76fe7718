"""Cluster versions (major and minor only) and the rules for downgrades (docs/protocol/maintenance.md#downgrade)."""

from __future__ import annotations

import json
import re
from contextlib import suppress
from typing import Final, NamedTuple

from pyetcd.errors import WrongDowngradeVersionFormat
from pyetcd.go_compat.json import go_json

_SEMANTIC: Final = re.compile(r"([0-9]+)\.([0-9]+)\.([0-9]+)(?:-([0-9A-Za-z.-]*))?(?:\+([0-9A-Za-z.-]*))?")
_INT64: Final = 1 << 63


class ClusterVersion(NamedTuple):
    """The version that the members agree on. Instances compare in version order."""

    major: int
    minor: int

    def __str__(self) -> str:
        """Return the version as etcd stores and sends it, with a patch level of zero."""
        return f"{self.major}.{self.minor}.0"

    @property
    def short(self) -> str:
        """The display form, such as ``3.7``."""
        return f"{self.major}.{self.minor}"

    @property
    def downgrade_target(self) -> ClusterVersion:
        """The only version to which a cluster of this version can be downgraded."""
        return ClusterVersion(self.major, self.minor - 1)


def parse_semver(text: str) -> ClusterVersion:
    """Return the major and minor parts of a semantic version. Raises ValueError for any other string."""
    found = _SEMANTIC.fullmatch(text)
    if found is None or any(int(number) >= _INT64 for number in found.group(1, 2, 3)):
        raise ValueError(f"{text} is not in dotted-tri format")
    return ClusterVersion(int(found[1]), int(found[2]))


def parse_target(text: str) -> ClusterVersion:
    """Parse the target version of a downgrade, which is ``X.Y`` or a semantic version.

    Raises WrongDowngradeVersionFormat if ``text`` has neither form.
    """
    for written in (text, text + ".0"):
        with suppress(ValueError):
            return parse_semver(written)
    raise WrongDowngradeVersionFormat


def parse_stored(text: str) -> ClusterVersion:
    """Parse the output of ``str(version)``. Raises ValueError for any other string."""
    major, minor, _ = text.split(".")
    return ClusterVersion(int(major), int(minor))


FIRST_VERSION: Final = ClusterVersion(3, 0)
"""The version of a new cluster until every member has reported its own version."""
OLDEST_PEER: Final = ClusterVersion(3, 5)
"""Older members crash when they apply the log entry with which a pyetcd member publishes its name."""


class Downgrade(NamedTuple):
    """The state of a cluster downgrade.

    ``target`` is the version to which the cluster is being downgraded, such as ``3.6.0``. While ``enabled`` is true,
    the cluster accepts members that run that version. While ``enabled`` is false, ``target`` is empty.
    """

    enabled: bool = False
    target: str = ""

    def to_json(self) -> bytes:
        return go_json({"target-version": self.target, "enabled": self.enabled})

    @classmethod
    def from_json(cls, data: bytes) -> Downgrade:
        fields = json.loads(data)
        return cls(fields["enabled"], fields["target-version"])


NO_DOWNGRADE: Final = Downgrade()


def next_version(
    current: ClusterVersion | None, lowest: ClusterVersion | None, downgrade: Downgrade
) -> ClusterVersion | None:
    """Return the cluster version that the leader should propose, or None if no change is needed.

    Args:
        current: The current cluster version, or None if there is none yet.
        lowest: The lowest version among the members, or None if a member cannot be reached.
        downgrade: The current state of the cluster downgrade.
    """
    if current is None:
        return lowest or FIRST_VERSION
    if lowest is None:
        return None
    if downgrade.enabled:
        target = parse_stored(downgrade.target)
        fits = target == current.downgrade_target and target == lowest.downgrade_target
        return target if fits else None
    return lowest if current < lowest and current.major == lowest.major else None
