"""All fuzz targets by name."""

from __future__ import annotations

from tests.fuzz import disk_targets, entry_targets, http2_targets, request_targets
from tests.fuzz.target import Target

TARGETS: dict[str, Target] = {
    target.name: target
    for module in (http2_targets, request_targets, entry_targets, disk_targets)
    for target in module.TARGETS
}
