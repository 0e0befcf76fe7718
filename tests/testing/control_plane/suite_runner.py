"""Runs a user's test suite in a separate pytest process."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from tests.upstream_tools import ROOT

PYTEST = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"]
SUITES = Path(__file__).with_name("suites")
_FILE = re.compile(r"^`([\w.]+)`:\n\n```\w+\n(.*?)^```", re.DOTALL | re.MULTILINE)


def run_pytest(folder, *arguments, **variables):
    environment = os.environ | {"PYTHONPATH": str(ROOT)} | variables
    return subprocess.run([*PYTEST, *arguments], cwd=folder, env=environment, capture_output=True, text=True).stdout


def guide_files(page):
    """Return the name and the text of each file that a testing guide shows, with waits that suit a busy machine.

    A kopf operator needs about 4 s of CPU time to start, and it starts twice during the wait if it crashes.
    """
    text = (ROOT / "docs/guides/testing" / page).read_text()
    return _FILE.findall(re.sub(r"timeout_seconds=\d+", "timeout_seconds=600", text))


def users_environment(plane, home):
    """Return variables that make ``plane`` the user's cluster, in the kubeconfig and as the cluster of a CI Pod."""
    (home / ".kube").mkdir()
    shutil.copy(plane.kubeconfig, home / ".kube/config")
    shutil.copy(plane.certificate, home / "ca.crt")
    (home / "token").write_text(plane.token)
    (home / "namespace").write_text("default")
    return {
        "HOME": str(home),
        "KUBECONFIG": str(home / ".kube/config"),
        "SERVICE_ACCOUNT": str(home),
        "KUBERNETES_SERVICE_HOST": "127.0.0.1",
        "KUBERNETES_SERVICE_PORT": plane.url.rpartition(":")[2],
        "HELM_KUBEAPISERVER": plane.url,
        "HELM_KUBETOKEN": plane.token,
        "HELM_KUBECAFILE": str(plane.certificate),
    }
