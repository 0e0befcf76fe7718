"""Human-readable sizes, as etcd prints them."""

from __future__ import annotations


def human_bytes(size: int) -> str:
    """Return a size in decimal units, with one decimal place for values below ten: ``20 kB``, ``1.1 MB``."""
    if size < 10:
        return f"{size} B"
    value, units = float(size), ["B", "kB", "MB", "GB", "TB", "PB", "EB"]
    power = 0
    while value >= 1000 and power < len(units) - 1:
        value /= 1000
        power += 1
    rounded = int(value * 10 + 0.5) / 10
    return f"{rounded:.1f} {units[power]}" if rounded < 10 else f"{rounded:.0f} {units[power]}"
