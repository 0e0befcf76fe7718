"""Tells whether a member's directory can have the wrong voters of pyetcd ec1356d and earlier versions."""

from __future__ import annotations

import json
import os
from enum import Enum, auto
from pathlib import Path
from typing import Any

from pyetcd.storage.file_ops import FileOps

RECORD = "imported.json"
MEMBERS, VERIFIED, UNCONFIRMED = "members", "verified", "unconfirmed"
"""A field of RECORD and its values. Without the field, the member list may be wrong (membership_repair.py)."""
CREATED = "members-verified"
"""An empty file in each directory that a version with correct voters has created, other than by an import."""


class DirectoryOrigin(Enum):
    VERIFIED = auto()
    OLD_IMPORT = auto()  # It has not been verified since.
    UNKNOWN = auto()  # An earlier version may have taken the voters from an etcd member's snapshot.


def read_origin(member: str) -> DirectoryOrigin:
    if (status := import_status(member)) is not None:
        return DirectoryOrigin.VERIFIED if status == VERIFIED else DirectoryOrigin.OLD_IMPORT
    return DirectoryOrigin.VERIFIED if os.path.exists(os.path.join(member, CREATED)) else DirectoryOrigin.UNKNOWN


def mark_created(member: str, files: FileOps) -> None:
    files.write_file(os.path.join(member, CREATED), b"")


def import_status(member: str) -> str | None:
    """Return VERIFIED, UNCONFIRMED, "" for an earlier version's import, or None if ``member`` was not imported."""
    record = read_import_record(member)
    return str(record.get(MEMBERS, "")) if record else None


def read_import_record(member: str) -> dict[str, Any]:
    try:
        return dict(json.loads(Path(member, RECORD).read_bytes()))
    except (FileNotFoundError, ValueError, TypeError):
        return {}
