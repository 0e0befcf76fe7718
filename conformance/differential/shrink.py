"""Shorten a test script, while making sure that the two compared servers still respond differently to it."""

from __future__ import annotations

from collections.abc import Callable

Blocks = list[list[str]]
"""A script as a list of moves. Each move has the lines of one step, including its captures."""


def shrink(blocks: Blocks, differs: Callable[[Blocks], int | None], attempts: int) -> Blocks:
    """Return a shorter test script that still makes the two servers respond differently.

    The function tries to remove halves of the script, then quarters, and so on down to single blocks.

    Args:
        blocks: The script, as a list of blocks. A block is a group of related lines.
        differs: A function that runs a script on both servers. It returns the index of the first block with
            different responses, or None.
        attempts: The maximum number of calls to ``differs``.
    """
    blocks, attempts = _shrink_to_tail(blocks, differs, attempts)
    size = max(1, len(blocks) // 2)
    while attempts > 0:
        removed = False
        at = 0
        while at < len(blocks) and attempts > 0:
            shorter = blocks[:at] + blocks[at + size :]
            attempts -= 1
            found = differs(shorter) if shorter else None
            if found is None:
                at += size
            else:
                blocks, removed = shorter[: found + 1], True
        if size == 1 and not removed:
            break
        size = max(1, size // 2) if not removed or size > 1 else 1
    return blocks


def _shrink_to_tail(blocks: Blocks, differs: Callable[[Blocks], int | None], attempts: int) -> tuple[Blocks, int]:
    """Try to reproduce the difference between the servers with only the end of a test script.

    The shortened script also keeps every block that opens a stream. The arguments are the same as for ``shrink``.

    Return ``(script, attempts_left)``. If the end alone does not reproduce the difference, the script is unchanged.
    """
    # The end of a script is often enough to reproduce a difference, so trying the end first saves time.
    opening = [block for block in blocks if block[0].startswith("open ")]
    size = 16
    while size < len(blocks) // 2 and attempts > 0:
        shorter = opening + [block for block in blocks[-size:] if block not in opening]
        attempts -= 1
        found = differs(shorter)
        if found is not None:
            return shorter[: found + 1], attempts
        size *= 4
    return blocks, attempts


def split(lines: list[str]) -> Blocks:
    """Split script lines into blocks. When a script is shortened, each block is kept or removed as a whole.

    A request stays with the indented lines that capture its variables. An ``open`` or ``send`` step stays with
    the ``expect`` line that follows it.

    >>> split(["a", "  b", "c", "open w X.Y", "w expect", "w settle"])
    [['a', '  b'], ['c'], ['open w X.Y', 'w expect'], ['w settle']]
    """
    blocks: Blocks = []
    for line in lines:
        stream, _, verb = line.partition(" ")
        asked = blocks and blocks[-1][0].startswith((f"open {stream} ", f"{stream} send "))
        if blocks and (line.startswith(" ") or (verb == "expect" and asked)):
            blocks[-1].append(line)
        else:
            blocks.append([line])
    return blocks
