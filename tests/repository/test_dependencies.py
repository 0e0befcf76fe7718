"""Every command works without extras, because every imported package is a required dependency."""

from __future__ import annotations

import ast
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.repository.source_files import ROOT, modules

DISTRIBUTIONS = {
    "google_crc32c": "google-crc32c", "google": "protobuf", "grpc": "grpcio", "prometheus_client": "prometheus-client",
    "twisted": "Twisted", "yaml": "PyYAML", "zope": "Twisted", "dns": "dnspython", "jwt": "PyJWT", "nacl": "PyNaCl",
}  # fmt: skip
"""The distribution of each import name that differs from its distribution's name."""
OWN_PACKAGES = {"pyetcd", "pyetcd_entry"}
OPTIONAL = {"opentelemetry", "obstore", "rattler", "pytest", "_pytest"}
"""pyetcd reports a missing `tracing`, `buckets` or `tools` extra. The pytest plugin is imported only by pytest."""
OTHER_ENVIRONMENTS = ("compat/clients", "compat/applications")
"""These programs test third-party clients, and run in separate environments with their own requirements."""


def third_party_imports(path: Path) -> Iterator[str]:
    for node in ast.walk(ast.parse(path.read_text())):
        names = [alias.name for alias in node.names] if isinstance(node, ast.Import) else []
        if isinstance(node, ast.ImportFrom) and not node.level and node.module:
            names = [node.module]
        yield from (name for name in names if name.split(".")[0] not in sys.stdlib_module_names | OWN_PACKAGES)


def distribution_name(name: str) -> str:
    return next((DISTRIBUTIONS[known] for known in DISTRIBUTIONS if name.startswith(known)), name.split(".")[0])


@pytest.mark.all
def test_every_imported_package_is_a_declared_dependency() -> None:
    declared = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    names = {line.split(">")[0].split(";")[0].strip() for line in declared}
    missing = set()
    for path, _ in modules():
        relative_path = path.relative_to(ROOT).as_posix()
        if not relative_path.startswith(OTHER_ENVIRONMENTS):
            for name in third_party_imports(path):
                if distribution_name(name) not in names | OPTIONAL:
                    missing.add(f"{relative_path}: {name}")
    assert not missing


def test_server_does_not_import_dependencies_of_other_commands() -> None:
    unwanted = ("grpc", "nacl", "rich", "pyetcd.migrate")
    script = f"import sys, pyetcd.server.process.serve; print([name for name in {unwanted} if name in sys.modules])"
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "[]"


MINIMUM_VERSIONS = {
    "bcrypt": (4, 3),  # Earlier versions crash the process on a truncated password hash.
    "opentelemetry-sdk": (1, 28),  # Earlier versions require protobuf 4, which does not load on Python 3.14.
    "opentelemetry-exporter-otlp-proto-grpc": (1, 28),
    "PyYAML": (6, 0, 3),  # Earlier versions have no wheels for Python 3.14.
}


def test_dependency_lower_bounds_exclude_unsupported_versions() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    declared = [
        *project["dependencies"],
        *(line for extra in project["optional-dependencies"].values() for line in extra),
    ]
    lowest = [line.split(";")[0].split(">=") for line in declared if ">=" in line]
    found = {
        (name, tuple(map(int, version.strip().split(".")))) for name, version in lowest if name in MINIMUM_VERSIONS
    }
    assert {name for name, _ in found} == set(MINIMUM_VERSIONS)
    assert [(name, version) for name, version in found if version < MINIMUM_VERSIONS[name]] == []
