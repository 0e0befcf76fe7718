"""Prevents Twisted from importing optional libraries that pyetcd does not use."""

from __future__ import annotations

import sys
from typing import Final

_UNUSED: Final = ("OpenSSL", "h2")
"""The libraries for Twisted's own TLS and HTTP/2.

Importing OpenSSL costs 80 ms of CPU time and 13 MB of memory, and importing h2 costs 30 ms. An old pyOpenSSL even fails
to import with a new version of cryptography.
"""


def leave_out_unused_libraries() -> None:
    """Make imports of Twisted's optional TLS and HTTP/2 libraries fail, so that Twisted does not load them.

    Call this function before Twisted is imported. Do not call it if pyetcd is embedded in another program, because that
    program may need the libraries.
    """
    for name in _UNUSED:
        sys.modules.setdefault(name, None)  # type: ignore[arg-type]  # None makes the import fail
