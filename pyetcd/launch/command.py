"""Split a command as people type it."""

from __future__ import annotations

import os
import re
import shlex


def words_of(command: str) -> list[str]:
    """Split it as a shell does, but leave the path of an existing program whole, as in ``"$PWD/etcd --debug"``.

    Raises ValueError for a quotation without its end.
    """
    for end in (found.start() for found in re.finditer(r"\s|$", command)):
        if os.sep in command[:end] and os.path.isfile(command[:end]):
            return [command[:end], *shlex.split(command[end:])]
    return shlex.split(command)
