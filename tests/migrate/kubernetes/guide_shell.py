"""Run the blocks of the Kubernetes migration guide on free ports, with certificates like those of kubeadm."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
from collections import defaultdict
from contextlib import ExitStack, suppress
from pathlib import Path

from pyetcd.launch.certificates import Authority
from pyetcd.launch.ports import free_port
from tests.docs.shell import ADDRESS, PATH, run
from tests.migrate.migration_process import RELAXED_LIMITS
from tests.migrate.workload import until
from tests.upstream_tools import skip_or_fail


class GuideShell:
    """``definitions`` has the variables and functions that precede each block. ``cleanup`` stops all processes."""

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        haproxy = shutil.which("haproxy", path=f"{PATH}:/usr/sbin")
        if not haproxy:
            skip_or_fail("haproxy is not installed")
        self.folder, self.cleanup = folder, cleanup
        self.definitions = f"PATH=$PATH:{Path(haproxy).parent}\n"
        self.addresses: dict[str, str] = defaultdict(lambda: f"127.0.0.1:{free_port()}")
        self.authority = Authority(folder / "pki" / "etcd")
        self.authority.server()
        self.authority.server("peer")
        self.authority.issue("healthcheck-client", "kube-etcd-healthcheck-client")
        self.api_server_pair = self.authority.issue("../apiserver-etcd-client", "kube-apiserver-etcd-client")
        cleanup.callback(self._stop_proxy)

    def _localize(self, block: str) -> str:
        script = ADDRESS.sub(lambda found: self.addresses[found[0]], self.definitions + block)
        for name, limits in RELAXED_LIMITS.items():
            script = script.replace(f"migrate {name}", " ".join(("migrate", name, *limits)))
        return script.replace("/etc/kubernetes", str(self.folder)).replace("hard-stop-after 10s", "hard-stop-after 2s")

    def run(self, block: str) -> str:
        """Run a block. If the block reloads the proxy, wait until the previous proxy process has exited."""
        previous = self._proxy_pid()
        output = run(self._localize(block), self.folder)
        if previous and previous != self._proxy_pid():
            assert until(lambda: not _is_running(previous))
        return output

    def start(self, name: str, block: str) -> subprocess.Popen[bytes]:
        """Run a block that ends with a background command, and return the process of that command."""
        script = re.sub(r"(?m)^(.*) &$", r"exec \1", self._localize(block).replace("\\\n", ""))
        with (self.folder / f"{name}.log").open("ab") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            process = subprocess.Popen(["bash", "-euc", script], cwd=self.folder, env={"PATH": PATH}, **streams)
        self.cleanup.callback(process.wait)
        self.cleanup.callback(process.kill)
        return process

    def _proxy_pid(self) -> int:
        file = self.folder / "etcd-proxy.pid"
        return int(file.read_text() or 0) if file.exists() else 0

    def _stop_proxy(self) -> None:
        if pid := self._proxy_pid():
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


def _is_running(pid: int) -> bool:
    try:
        return bool(Path(f"/proc/{pid}/cmdline").read_bytes())  # empty for a zombie
    except OSError:
        return False
