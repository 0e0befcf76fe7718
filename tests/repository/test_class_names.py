"""Public class names are unique within each top-level package.

``migrate``, ``backup``, ``conformance`` and ``compat`` are separate tools, and ``pyetcd.client`` is a library for
applications, so each of them has its own namespace.
"""

from __future__ import annotations

import ast
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest

pytestmark = pytest.mark.all

ROOT = Path(__file__).resolve().parents[2]
# The programs in these directories run separately and are never imported together.
STANDALONE_DIRECTORIES = ("clients", "applications", "kubernetes")


def sources(package: str) -> Iterator[tuple[str, str]]:
    """Yield the path and the text of every module in the package's namespace, except generated modules."""
    for path in sorted((ROOT / package).rglob("*.py")):
        is_client = package == "pyetcd" and path.is_relative_to(ROOT / "pyetcd" / "client")
        if not path.stem.endswith("_pb2") and not set(path.parts) & set(STANDALONE_DIRECTORIES) and not is_client:
            yield str(path.relative_to(ROOT)), path.read_text()


def duplicate_classes(modules: Iterable[tuple[str, str]]) -> dict[str, list[str]]:
    """Return the public class names that several modules define, with the paths of those modules."""
    paths_by_name = defaultdict(list)
    for path, text in modules:
        for node in ast.parse(text).body:
            if isinstance(node, ast.ClassDef) and not node.name.startswith("_"):
                paths_by_name[node.name].append(path)
    return {name: paths for name, paths in paths_by_name.items() if len(paths) > 1}


@pytest.mark.parametrize("package", ["pyetcd", "pyetcd/client", "migrate", "backup", "conformance", "compat"])
def test_no_two_public_classes_share_a_name(package: str) -> None:
    assert not duplicate_classes(sources(package))


def test_duplicate_class_name_is_detected() -> None:
    assert duplicate_classes([("a.py", "class Log: ..."), ("b.py", "class Log: ...\nclass _Log: ...")]) == {
        "Log": ["a.py", "b.py"]
    }
