"""Run the example of docs/guides/testing/kubernetes-operators.md on a real API server, then a Go envtest example.

usage: python -m tests.testing.operators

Builds Kubernetes once, as ``make kubernetes`` does.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
import sysconfig
import tempfile
from pathlib import Path

from pyetcd.compat.environment import prepare
from pyetcd.compat.kubernetes import build

from tests.servers import command_under_test
from tests.upstream_tools import ROOT

HERE = Path(__file__).parent
PAGE = ROOT / "docs" / "guides/testing/kubernetes-operators.md"
FILE = re.compile(r"^`(\w+\.py)`:\n\n```python\n(.*?)^```", re.DOTALL | re.MULTILINE)


def main() -> int:
    programs = build.programs()
    return run_guide_example(programs) or run_envtest_example(programs)


def run_guide_example(programs: Path) -> int:
    environment = prepare("kopf", HERE / "kopf", {"kind": "python"})
    packages = sysconfig.get_path("purelib", vars={"base": str(environment)})
    with tempfile.TemporaryDirectory() as folder:
        for name, text in FILE.findall(PAGE.read_text()):
            Path(folder, name).write_text(text)
        places = {"PYTHONPATH": packages, "PATH": f"{programs}:{os.environ['PATH']}"}
        command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"]
        return subprocess.run(command, cwd=folder, env=os.environ | places).returncode


def run_envtest_example(programs: Path) -> int:
    """Run the Go envtest example with an assets directory in which ``etcd`` is a link to pyetcd."""
    with tempfile.TemporaryDirectory() as folder:
        for name, program in (
            ("etcd", command_under_test()[0]),
            ("kube-apiserver", programs / "kube-apiserver"),
            ("kubectl", programs / "kubectl"),
        ):
            Path(folder, name).symlink_to(program)
        command = ["go", "test", "-count=1", "-v", "."]
        return subprocess.run(command, cwd=HERE / "envtest", env=os.environ | {"KUBEBUILDER_ASSETS": folder}).returncode


if __name__ == "__main__":
    sys.exit(main())
