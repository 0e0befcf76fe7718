"""``EtcdProcess``, as the tests of an application use it."""

from __future__ import annotations

import sys
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection

import pytest

from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.launch.ports import free_port
from pyetcd.launch.program import NotReady


def call(etcd: EtcdProcess, path: str, body: str) -> str:
    connection = HTTPConnection(etcd.endpoint, timeout=60)
    connection.request("POST", path, body)
    answer = connection.getresponse().read().decode()
    connection.close()
    return answer


def test_etcd_process_keeps_its_data_after_a_crash_and_deletes_the_data_when_closed() -> None:
    with EtcdProcess() as etcd:
        call(etcd, "/v3/kv/put", '{"key": "Zm9v", "value": "YmFy"}')
        assert etcd.kill() == -9
        etcd.start()
        assert '"value":"YmFy"' in call(etcd, "/v3/kv/range", '{"key": "Zm9v"}')
        assert etcd.endpoint in call(etcd, "/v3/cluster/member/list", "{}")
        folder = etcd.folder
    assert not folder.exists()


def test_failed_start_reports_exit_status_and_output() -> None:
    ends = [sys.executable, "-c", "print('first'); print('last words'); raise SystemExit(3)"]
    with pytest.raises(NotReady, match="exited with 3\nfirst\nlast words") as problem:
        EtcdProcess(ends).start()
    assert problem.value.sentence.endswith("exited with 3: first | last words")
    with pytest.raises(NotReady, match="cannot be started: No such file"):
        EtcdProcess("/no/such/etcd").start()


def test_free_port_never_returns_the_same_port_twice() -> None:
    with ThreadPoolExecutor(8) as threads:
        ports = list(threads.map(lambda _: free_port(), range(40)))
    assert len(set(ports)) == 40
