"""Run the command lines of containers as local processes, with every address moved to the loopback interface."""

from __future__ import annotations

import os
import re
import subprocess
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

from pyetcd.launch.ports import free_port
from pyetcd.launch.program import Program
from tests.servers import READY, command_under_test
from tests.upstream_tools import require_tool

_URL = re.compile(r"(https?)://([\w.-]+):(\d+)")
_OWN_HOSTS = ("0.0.0.0", "127.0.0.1", "192.0.2.1")


def image_programs(folder: Path) -> Path:
    """Create and return a directory with the programs that the image has in /usr/local/bin."""
    folder.mkdir()
    pyetcd = command_under_test()[0]
    for name, target in {"pyetcd": pyetcd, "etcd": "pyetcd", "etcdctl": require_tool("etcdctl")}.items():
        (folder / name).symlink_to(target)
    return folder


class Network:
    """Gives each port of each container a free port on 127.0.0.1."""

    def __init__(self) -> None:
        self._ports: dict[tuple[str, int], int] = defaultdict(free_port)

    def address(self, container: str, port: int) -> str:
        return f"127.0.0.1:{self._ports[container, port]}"

    def localize(self, container: str, text: str) -> str:
        """Rewrite the URLs in a flag or a variable of ``container``. A host name begins with its container's name."""

        def local(url: re.Match[str]) -> str:
            host = container if url[2] in _OWN_HOSTS else url[2].partition(".")[0]
            return f"{url[1]}://{self.address(host, int(url[3]))}"

        return _URL.sub(local, text)


class Container(Program):
    """A container's process. ``mounts`` are the paths in the container that are moved below ``folder``."""

    def __init__(
        self,
        name: str,
        network: Network,
        programs: Path,
        command: Sequence[str],
        variables: Mapping[str, str],
        mounts: Sequence[str],
    ) -> None:
        self.name, self._network, self._programs, self._mounts = name, network, programs, mounts
        super().__init__(command, programs.parent / name, ())
        self.environment = {key: self._localize(value) for key, value in variables.items()}
        self.environment["PATH"] = f"{programs}{os.pathsep}{os.defpath}"

    def _localize(self, text: str) -> str:
        for mount in self._mounts:
            text = re.sub(rf"(^|=){re.escape(mount)}\b", rf"\g<1>{self.folder}{mount}", text)
        return self._network.localize(self.name, text.replace("/usr/local/bin", str(self._programs)))

    def arguments(self) -> list[str]:
        return [*map(self._localize, self.command)]

    def is_ready(self) -> bool:
        return READY in self.log_text(self.log_start)

    def execute(self, *command: str) -> subprocess.CompletedProcess[str]:
        """Run another command in the container. By default, etcdctl connects to this container."""
        # A busy machine can exceed etcdctl's default timeouts.
        environment = self.environment | {"ETCDCTL_DIAL_TIMEOUT": "60s", "ETCDCTL_COMMAND_TIMEOUT": "60s"}
        if not any(word.startswith("--endpoints") for word in command):
            environment["ETCDCTL_ENDPOINTS"] = self._network.address(self.name, 2379)
        words = [*map(self._localize, command)]
        return subprocess.run(words, env=environment, capture_output=True, text=True, timeout=120)

    def probe(self, port: int, path: str) -> int:
        """Return the HTTP status of a probe, or 0 if the port is closed."""
        url = f"http://{self._network.address(self.name, port)}{path}"
        try:
            with build_opener(ProxyHandler({})).open(url, timeout=60) as response:
                return response.status
        except HTTPError as error:
            with error:
                return error.code
        except OSError:
            return 0
