"""No tracked file contains a path of a developer's machine or the host of a package registry.

Lock files and checksum lists are exempt because tools generate them.
"""

from __future__ import annotations

import re

import pytest

from tests.repository.source_files import ROOT, tracked

# The patterns are split, so that this file does not match them.
HOME = "|".join(["/" + "root/", "/" + "home/[a-z]", "/" + "Users/[a-z]"])
REGISTRY = r"https?://[^\s]*(" + "debian|pypi|python" + "hosted|npmjs|goproxy|crates|maven)[^\\s]*/"
FORBIDDEN = re.compile(f"{HOME}|{REGISTRY}")


def findings(text: str) -> list[str]:
    return [line.strip() for line in text.splitlines() if FORBIDDEN.search(line)]


def test_tracked_files_contain_no_local_developer_paths_or_package_registry_urls() -> None:
    found = []
    for path in tracked():
        if path.is_file():
            text = path.read_bytes().decode("utf-8", "replace")
            found += [f"{path.relative_to(ROOT)}: {line[:160]}" for line in findings(text)]
    assert not found, "\n".join(found)


@pytest.mark.parametrize(
    "planted",
    ["cd /" + "root/project", "see /" + "Users/me/x.py", "https://pypi" + ".org/simple/", "open('/" + "home/me/x')"],
)
def test_scan_of_tracked_files_reports_local_paths_and_package_registry_urls(
    planted: str,
) -> None:
    assert findings(f"fine\n{planted}\nfine") == [planted]
