"""Run the procedures of the point-in-time recovery guide against upstream etcd, with other ports and times."""

from __future__ import annotations

import math
import re
import shlex
import time
from datetime import datetime
from pathlib import Path

from pyetcd.launch.etcd_process import PYETCD, EtcdProcess
from pyetcd.launch.ports import free_port
from pyetcd.launch.program import Program
from tests.backup.archiver import PATIENCE, contents
from tests.migrate.workload import Client, until
from tests.pages import blocks
from tests.peers import need

SHOWN = "10:31:05"
PATIENT = {"ETCDCTL_DIAL_TIMEOUT": "60s", "ETCDCTL_COMMAND_TIMEOUT": "60s"}


class Typed(Program):
    """A line of the page, which is ready once it has printed ``awaited``."""

    def __init__(self, line: str, folder: Path, awaited: str = "") -> None:
        name, *words = shlex.split(line.removesuffix("&"))
        super().__init__(PYETCD if name == "pyetcd" else [str(need(name))], None, words, PATIENT)
        self.cwd, self.awaited = folder, awaited

    def arguments(self) -> list[str]:
        return [*self.command, *self.flags]

    def is_ready(self) -> bool:
        return self.awaited in self.log_text()

    def run(self) -> None:
        with self:
            assert self.process.wait(PATIENCE) == 0, self.log_text()


def lines(source: str, served: str) -> list[str]:
    text = "".join(blocks("guides/backup/point-in-time-recovery.md", "sh"))
    text = re.sub(r"127\.0\.0\.1:(2379|2399)", lambda found: source if found[1] == "2379" else served, text)
    return text.replace("backup serve", f"backup serve --listen-client-urls=http://{served}").splitlines()


def a_recorded_second(archive: Path) -> str:
    second = math.ceil(time.time())
    assert until(lambda: datetime.fromisoformat(contents(archive)["safe_until"]).timestamp() > second)
    return time.strftime("%H:%M:%S", time.localtime(second))


def test_what_is_deleted_comes_back(tmp_path: Path) -> None:
    with EtcdProcess(str(need("etcd"))) as etcd:
        run, delete, serve, copy, restore, unpack = lines(etcd.endpoint, f"127.0.0.1:{free_port()}")
        client = Client(etcd.endpoint)
        client.put(b"/shop/apples", b"7")
        before = client.get_all().kvs
        with Typed(run, tmp_path, "safe until"):
            second = a_recorded_second(tmp_path / "here.backup")
            Typed(delete, tmp_path).run()
            assert not client.get_all().kvs
            with Typed(serve.replace(SHOWN, second), tmp_path, "serves"), Typed(copy, tmp_path):
                assert until(lambda: [kv.value for kv in client.get_all().kvs] == [b"7"])
    Typed(restore.replace(SHOWN, second), tmp_path).run()
    Typed(unpack, tmp_path).run()
    with EtcdProcess(str(need("etcd")), flags=[f"--data-dir={tmp_path / 'before.etcd'}"]) as restored:
        assert Client(restored.endpoint).get_all().kvs == before
