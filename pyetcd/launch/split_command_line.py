"""Split a command string into arguments."""

from __future__ import annotations

import os
import re
import shlex


def split_command(command: str) -> list[str]:
    """Split a command as a shell does, but keep the path of an existing program intact even if it contains spaces.

    For example, ``/my tools/etcd --debug`` gives two arguments if the file ``/my tools/etcd`` exists. Raises ValueError
    for an unclosed quote.
    """
    for end in (found.start() for found in re.finditer(r"\s|$", command)):
        if os.sep in command[:end] and os.path.isfile(command[:end]):
            return [command[:end], *shlex.split(command[end:])]
    return shlex.split(command)
