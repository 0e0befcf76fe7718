"""Read an archive's encryption key, in any text encoding that an editor or a shell may have used."""

from __future__ import annotations

import codecs
import re
from base64 import b64decode

from ..errors import EncryptionKeyError

MAX_FILE_BYTES = 4096
_HEX = re.compile(r"[0-9a-fA-F]{64}")
_BASE64 = re.compile(r"[0-9a-zA-Z+/_-]{43}=")


def read_key(path: str) -> bytes:
    """Return the 32-byte key that a file contains in hex or base64. Raises EncryptionKeyError or OSError."""
    with open(path, "rb") as file:
        text = "".join(_decode(file.read(MAX_FILE_BYTES)).split())
    if _HEX.fullmatch(text):
        return bytes.fromhex(text)
    if _BASE64.fullmatch(text):
        return b64decode(text.replace("-", "+").replace("_", "/"))
    raise EncryptionKeyError(
        f"invalid encryption key file {path}: expected only 32 bytes in hex or base64. "
        "Generate a key with 'openssl rand -hex 32'"
    )


def _decode(content: bytes) -> str:
    is_wide = content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))  # PowerShell's > writes UTF-16
    return content.decode("utf-16" if is_wide else "utf-8-sig", errors="replace")
