"""The settings that the proxy passes to the recorder process.

They are sent through a pipe, because they contain secrets.
"""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from pyetcd.remote_cluster.connection_settings import AccessSettings


class Settings(NamedTuple):
    """The settings of the recorder process.

    ``members`` lists the client URLs of the members. ``key`` is the encryption key, or empty for no encryption.
    ``max_bytes`` is the size limit of the recording, or 0 for no limit.
    """

    directory: Path
    members: list[str]
    access: AccessSettings
    key: bytes
    max_bytes: int
