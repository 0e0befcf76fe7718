"""A stale build of the Raft extension is rejected at import."""

import hashlib
import re
import subprocess
import sys

import pytest

from pyetcd.consensus.raft.rust_extension_check import REQUIRED_VERSION
from tests.servers import free_ports
from tests.upstream_tools import ROOT

VERSION_AND_SOURCES = (6, "3006a7c1246ef27e")
"""The version of the extension, and the checksum of the sources of that version."""


def sources_checksum():
    patterns = ("Cargo.*", "src/**/*.rs", "*/Cargo.toml", "*/src/**/*.rs")
    paths = sorted(path for pattern in patterns for path in (ROOT / "raftcore").glob(pattern))
    return hashlib.sha256("\0".join(path.read_text(encoding="utf-8") for path in paths).encode()).hexdigest()[:16]


def test_extension_version_must_be_increased_when_the_rust_sources_change():
    in_rust = re.findall(r"const VERSION: u32 = (\d+);", (ROOT / "raftcore/src/lib.rs").read_text(encoding="utf-8"))
    assert in_rust == [str(REQUIRED_VERSION)]
    assert (REQUIRED_VERSION, sources_checksum()) == VERSION_AND_SOURCES, (
        "raftcore/ has changed. Increase VERSION in lib.rs and REQUIRED_VERSION in rust_extension_check.py, unless "
        "only comments changed. Then update VERSION_AND_SOURCES in this file"
    )


def run_with_extension(attributes, code):
    """Run Python code in a process whose Raft extension is a stand-in with these attributes."""
    extension = f"types.SimpleNamespace(__file__='raftcore.so', Core=object, {attributes})"
    program = f"import sys, types; sys.modules['pyetcd.consensus.raft.raftcore'] = {extension}; {code}"
    return subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)


@pytest.mark.parametrize("attributes", ["", f"VERSION={REQUIRED_VERSION + 1}"])
def test_import_with_stale_extension_fails_and_says_how_to_rebuild(attributes):
    done = run_with_extension(attributes, "import pyetcd.consensus.raft.cluster_engine")
    assert done.returncode == 1
    assert "the Raft extension raftcore.so is stale" in done.stderr
    assert "run `make engine`" in done.stderr


def test_member_exits_without_a_traceback_if_the_rust_module_needs_to_be_rebuilt(tmp_path):
    peer = f"http://127.0.0.1:{next(free_ports)}"
    client = f"http://127.0.0.1:{next(free_ports)}"
    flags = [
        f"--data-dir={tmp_path}/data",
        f"--listen-peer-urls={peer}",
        f"--initial-advertise-peer-urls={peer}",
        f"--initial-cluster=default={peer},other=http://127.0.0.1:{next(free_ports)}",
        f"--listen-client-urls={client}",
        f"--advertise-client-urls={client}",
    ]
    done = run_with_extension("", f"from pyetcd.cli.main import main; sys.exit(main({flags!r}))")
    assert done.returncode == 1
    assert "run `make engine`" in done.stderr
    assert "Traceback" not in done.stderr
