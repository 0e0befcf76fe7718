"""Run the tests of the control plane, and then the Go examples for envtest.

usage: python -m tests.testing.operators

Uses the programs in KUBEBUILDER_ASSETS, or else builds the newest Kubernetes once, as ``make kubernetes`` does.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from pyetcd.compat.kubernetes import build

from tests.servers import command_under_test
from tests.testing.control_process import ControlProcess

HERE = Path(__file__).parent


def main() -> int:
    programs = Path(os.environ.get("KUBEBUILDER_ASSETS") or build.programs())
    os.environ["KUBEBUILDER_ASSETS"] = str(programs)
    subprocess.run([programs / "kube-apiserver", "--version"], check=True)
    tests = subprocess.run([sys.executable, "-m", "pytest", "-p", "no:cacheprovider", str(HERE / "control_plane")])
    return tests.returncode or run_existing_cluster_example() or run_envtest_example(programs)


def run_existing_cluster_example() -> int:
    control = ControlProcess("--kubernetes")
    with control.process:
        try:
            variables = {"KUBECONFIG": control.ask("GET", "/")["kubeconfig"], "PYETCD_CONTROL": control.control}
            command = ["go", "test", "-count=3", "-v", "-run=TestConflict", "."]
            return subprocess.run(command, cwd=HERE / "envtest", env=os.environ | variables).returncode
        finally:
            control.process.terminate()


def run_envtest_example(programs: Path) -> int:
    """Run the Go envtest example with an assets directory in which ``etcd`` is a link to pyetcd."""
    with tempfile.TemporaryDirectory() as folder:
        for name, program in (
            ("etcd", command_under_test()[0]),
            ("kube-apiserver", programs / "kube-apiserver"),
            ("kubectl", programs / "kubectl"),
        ):
            Path(folder, name).symlink_to(program)
        command = ["go", "test", "-count=1", "-v", "-run=TestReconciler", "."]
        return subprocess.run(command, cwd=HERE / "envtest", env=os.environ | {"KUBEBUILDER_ASSETS": folder}).returncode


if __name__ == "__main__":
    sys.exit(main())
