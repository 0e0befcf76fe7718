"""Convert a key prefix to the range that etcd's requests expect."""

NO_UPPER_BOUND = b"\0"  # as a range end, this means that the range has no upper bound


def prefix_range(prefix: bytes) -> tuple[bytes, bytes]:
    """Return the key and the range end that select all keys with this prefix. An empty prefix selects all keys."""
    return prefix or b"\0", prefix_range_end(prefix)


def prefix_range_end(prefix: bytes) -> bytes:
    """Return the end of the range of all keys with this prefix."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes([stem[-1] + 1]) if stem else NO_UPPER_BOUND
