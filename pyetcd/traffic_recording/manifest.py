"""Reads and writes the manifest, a file that marks a directory as a recording and describes the recording."""

from __future__ import annotations

import json
import zlib
from dataclasses import asdict, dataclass, fields
from pathlib import Path
from typing import Any, Final

from pyetcd.base.durable_files import write_atomically

from .records import RecordingError

FORMAT: Final = 1
MANIFEST: Final = "recording.json"


@dataclass(frozen=True, slots=True)
class Manifest:
    """The contents of ``recording.json``, which is never encrypted.

    Attributes:
        id: A random value that binds encrypted files to this recording.
        key_check: A public value that identifies the encryption key, or "" if the recording is not encrypted.
        recorder: The component that made the recording, either "proxy" or "server".
        server_version: The etcd version of the server whose traffic was recorded.
        revision: The store's revision when the recording started. Changes to keys are recorded from ``revision + 1``
            onward. The recording's snapshot is at ``revision`` or later.
        started: The Unix time at which the recording started.
        clock: The value of the recorder's monotonic clock when the recording started.
    """

    id: str
    key_check: str
    recorder: str
    server_version: str
    revision: int
    started: float
    clock: float


def write_manifest(directory: Path, manifest: Manifest) -> None:
    """Write the manifest durably. Raises OSError if the file cannot be written or synced."""
    content = {"format": FORMAT, **asdict(manifest)}
    write_atomically(directory / MANIFEST, json.dumps({**content, "checksum": _checksum(content)}, indent=2))


def read_manifest(directory: Path) -> Manifest:
    """Read the manifest.

    Raises:
        RecordingError: If the manifest is missing or corrupt, or has a newer format than this version supports.
        OSError: If the manifest cannot be read for another reason, such as missing permissions.
    """
    path = directory / MANIFEST
    try:
        content = json.loads(path.read_bytes())
        if content["format"] > FORMAT:
            raise RecordingError(
                f"{directory} has recording format {content['format']}, but this version of pyetcd reads only formats "
                f"up to {FORMAT}. Upgrade pyetcd"
            )
        if content.pop("checksum") != _checksum(content):
            raise ValueError
        return Manifest(**{each.name: content[each.name] for each in fields(Manifest)})
    except (FileNotFoundError, NotADirectoryError):
        raise RecordingError(
            f"no recording found in {directory}: {MANIFEST} is missing. Create a recording with 'pyetcd compat record'"
        ) from None
    except (ValueError, LookupError, TypeError, RecursionError):
        raise RecordingError(f"{path} is corrupt. Use another copy of the recording, or record again") from None


def _checksum(content: dict[str, Any]) -> int:
    return zlib.crc32(json.dumps(content, sort_keys=True).encode())
