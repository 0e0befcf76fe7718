"""Run the shell procedures of the guides on free loopback ports."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

from pyetcd.launch.ports import free_port
from tests.doc_pages import blocks
from tests.migrate.migration_process import RELAXED_LIMITS
from tests.upstream_tools import TOOLS_DIRECTORY

TIMEOUT = 240
PATH = os.pathsep.join([str(Path(sys.executable).parent), str(TOOLS_DIRECTORY), os.environ["PATH"]])
ADDRESS = re.compile(r"(?:127\.0\.0\.1|10\.0\.0\.\d+):\d+")
BACKGROUND_SERVER = re.compile(r"^(pyetcd [^>\n]*) &$", re.MULTILINE)
"""Matches a server that starts in the background and does not redirect its log."""
WAIT_UNTIL_READY = r'\1 2>log & until grep -qs "ready to serve" log; do sleep 0.1; done; mv log log.$!'

ON_DEFAULT_PORTS = re.compile(r"(pyetcd --data-dir (?:demo|copy|restored)\.etcd) &$", re.MULTILINE)
START = "pyetcd --data-dir demo.etcd &\n"
"""The command that starts a server on the default ports, as in the quick start."""
START_WITH_KEY = f"{START}server=$!\netcdctl put greeting hello\n"
STOP = "kill $server; wait $server || true\n"
"""The commands for the step "Stop the server" in a guide."""


def commands(page: str, heading: str = "") -> str:
    """Return the ``sh`` blocks of a page, or of one of its sections, as one script."""
    return "".join(blocks(page, "sh", heading))


def with_relaxed_limits(subcommand: str, script: str) -> str:
    """Raise the time limits of a subcommand, because a busy machine can exceed the default limits."""
    return script.replace(f"migrate {subcommand}", " ".join(("migrate", subcommand, *RELAXED_LIMITS[subcommand])))


def url_flags(client_url: str) -> list[str]:
    """Return the flags that move a server from the default ports to ``client_url`` and a free peer port."""
    peer_url = f"http://127.0.0.1:{free_port()}"
    return [
        f"--listen-client-urls={client_url}",
        f"--advertise-client-urls={client_url}",
        f"--listen-peer-urls={peer_url}",
    ]


def run_on_free_ports(script: str, directory: Path, source: str = "") -> str:
    """Run a script after replacing each of its addresses with a free loopback port, and return its output.

    ``source`` is the address of an existing server that replaces 127.0.0.1:2379.
    """
    addresses: dict[str, str] = defaultdict(lambda: f"127.0.0.1:{free_port()}")
    if source:
        addresses["127.0.0.1:2379"] = source
    client = addresses["127.0.0.1:2379"]
    script = ADDRESS.sub(lambda found: addresses[found[0]], script)
    script = ON_DEFAULT_PORTS.sub(rf"\1 {' '.join(url_flags(f'http://{client}'))} &", script)
    return run(re.sub(r"\betcdctl (?!--endpoints)", f"etcdctl --endpoints={client} ", script), directory)


def run(script: str, directory: Path) -> str:
    """Run a script and return its output. Like a reader, the script waits for each server that it starts."""
    script = BACKGROUND_SERVER.sub(WAIT_UNTIL_READY, script.replace("\\\n", ""))
    cleanup = "trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT"
    environment = {"PATH": PATH, "ETCDCTL_DIAL_TIMEOUT": "60s", "ETCDCTL_COMMAND_TIMEOUT": "60s"}
    command = ["timeout", str(TIMEOUT), "bash", "-eu", "-c", f"{cleanup}\n{script}"]
    result = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout
