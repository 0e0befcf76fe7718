"""Prepare the parts of a release other than the wheels (CONTRIBUTING.md#releasing).

usage: python -m tools.release notes TAG        print the version's section of CHANGELOG.md
       python -m tools.release archive DIR      build the source archive in DIR
       python -m tools.release sums DIR         write SHA256SUMS for all files in DIR

``notes`` fails if the tag, pyproject.toml and CHANGELOG.md do not have the same version.
"""

from __future__ import annotations

import hashlib
import os
import re
import sys
import tomllib
from collections.abc import Callable
from pathlib import Path

from tools.wheel import ROOT, build_source_archive, source_copy

SUMS = "SHA256SUMS"


def notes(tag: str, root: Path = ROOT) -> str:
    """Return the changelog section for the version in ``tag``.

    Raises SystemExit if pyproject.toml has a different version, or if the changelog has no entries for the version.
    """
    version = tomllib.loads((root / "pyproject.toml").read_text())["project"]["version"]
    if tag != f"v{version}":
        raise SystemExit(
            f"the tag {tag} does not match the package: pyproject.toml has version {version}, so the tag must be "
            f"v{version}"
        )
    section = _section((root / "CHANGELOG.md").read_text(), version)
    if not section:
        raise SystemExit(
            f'CHANGELOG.md has no entries under a heading for {version}. Rename the "## Unreleased" heading to '
            f'"## {version}, YYYY-MM-DD", using the release date'
        )
    return _with_absolute_links(section, tag)


def _with_absolute_links(text: str, tag: str) -> str:
    """Turn relative links into GitHub links at the release's tag. Relative links do not work on a release page."""
    repository = os.environ.get("GITHUB_REPOSITORY")
    files = f"{os.environ.get('GITHUB_SERVER_URL', 'https://github.com')}/{repository}/blob/{tag}/"
    return re.sub(r"(?<=\]\()(?!\w+:|#)", files, text) if repository else text


def _section(changelog: str, version: str) -> str:
    """Return the changelog section for a version, or an empty string if there is none."""
    heading = rf"^## {re.escape(version)}, \d{{4}}-\d\d-\d\d$"
    found = re.search(rf"{heading}\n(.*?)(?=^## |\Z)", changelog, re.DOTALL | re.MULTILINE)
    return found[1].strip() if found else ""


def archive(directory: str) -> str:
    Path(directory).mkdir(parents=True, exist_ok=True)
    with source_copy() as copy:
        return str(build_source_archive(copy, Path(directory)))


def sums(directory: str) -> str:
    """Write a SHA256SUMS file for the files in ``directory``, and return its contents.

    The file is in the format that ``sha256sum --check`` reads.
    """
    files = sorted(path for path in Path(directory).iterdir() if path.is_file() and path.name != SUMS)
    if not files:
        raise SystemExit(f"cannot write checksums: {directory} has no files")
    lines = "".join(f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n" for path in files)
    Path(directory, SUMS).write_text(lines)
    return lines.strip()


STEPS: dict[str, Callable[[str], str]] = {"notes": notes, "archive": archive, "sums": sums}


def main(arguments: list[str]) -> None:
    if len(arguments) != 2 or arguments[0] not in STEPS:
        sys.exit(__doc__)
    print(STEPS[arguments[0]](arguments[1]))


if __name__ == "__main__":
    main(sys.argv[1:])
