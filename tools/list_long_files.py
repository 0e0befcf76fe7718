"""List the source files that are long enough to consider splitting. This is advice, not a limit."""

from __future__ import annotations

from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PACKAGES = ("pyetcd", "migrate", "backup", "conformance", "compat")
LINES_MAX = 450


def long_files() -> list[tuple[int, str]]:
    """Return ``(line count, path)`` for each module with more than LINES_MAX lines, longest first.

    Generated protobuf modules are skipped.
    """
    modules = [p for directory in PACKAGES for p in (ROOT / directory).rglob("*.py") if not p.stem.endswith("_pb2")]
    sizes = [(len(p.read_text().splitlines()), str(p.relative_to(ROOT))) for p in modules]
    return sorted((size for size in sizes if size[0] > LINES_MAX), reverse=True)


if __name__ == "__main__":
    found = long_files()
    print(f"files over {LINES_MAX} lines: {len(found) or 'none'}")
    for lines, path in found:
        print(f"  {lines:5} {path}")
