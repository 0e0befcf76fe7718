"""``pyetcd backup serve`` is the etcd of that moment, for any client, and nothing stays of what is written there."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from pyetcd.launch.etcd_process import PYETCD
from pyetcd.launch.ports import free_port
from tests.backup.archiver import backup
from tests.backup.recorded import Recording, Source
from tests.migrate.workload import Client


@pytest.fixture
def archive(tmp_path: Path) -> Path:
    source = Source()
    source.write([(b"a", b"1")])
    recording = Recording(source, tmp_path / "archive")
    source.write([(b"a", b"2"), (b"b", b"1")])
    source.write([(b"a", None), (b"b", None)])
    recording.hear()
    recording.ask()
    recording.write()
    return tmp_path / "archive"


def test_an_etcd_as_it_was_takes_writes_and_forgets_them(archive: Path) -> None:
    before = {path.name: path.read_bytes() for path in archive.iterdir()}
    url = f"http://127.0.0.1:{free_port()}"
    words = [*PYETCD, "backup", "serve", str(archive), "--revision=3", f"--listen-client-urls={url}"]
    for _ in range(2):
        with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as server:
            try:
                assert server.stdout is not None
                assert server.stdout.readline().startswith(f"{url} serves revision 3")
                client = Client(url.removeprefix("http://"))
                found = client.get_all()
                assert found.header.revision == 3
                assert [(kv.key, kv.value, kv.version) for kv in found.kvs] == [(b"a", b"2", 2), (b"b", b"1", 1)]
                assert [kv.value for kv in client.get_all(revision=2).kvs] == [b"1"]
                assert client.put(b"a", b"new") == 4
            finally:
                server.terminate()
    assert before == {path.name: path.read_bytes() for path in archive.iterdir()}


def test_it_ends_with_its_api_server(archive: Path) -> None:
    url = f"http://127.0.0.1:{free_port()}"
    done = backup("serve", str(archive), "--revision=3", f"--listen-client-urls={url}", "--kube-apiserver=false")
    assert done.returncode == 1 and "Error: false has ended" in done.stderr
