"""``pyetcd test-server`` as used by tests in other languages."""

from __future__ import annotations

import signal
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyetcd.client import Client, NoSpace
from tests.testing.control_process import COMMAND, PATIENCE, ControlProcess


@pytest.fixture(scope="module")
def etcd() -> Iterator[ControlProcess]:
    etcd = ControlProcess("--max-txn-ops=5")
    yield etcd
    etcd.process.send_signal(signal.SIGINT)
    etcd.process.communicate(timeout=PATIENCE)
    assert etcd.process.returncode == 0


def test_control_api_can_advance_time_and_inject_faults_and_reset_the_server(etcd: ControlProcess) -> None:
    with Client(etcd.url) as client:
        client.put("a", "1", lease=client.lease(3600))
        etcd.ask("POST", "/advance", "seconds=3601")
        assert client.get("a") is None
        etcd.ask("POST", "/faults/slow_disk?seconds=0.01")
        assert etcd.ask("POST", "/faults/full_disk")["faults"] == ["/faults/slow_disk", "/faults/full_disk"]
        with pytest.raises(NoSpace):
            client.put("a", "1")
        assert etcd.ask("DELETE", "/faults/full_disk")["faults"] == ["/faults/slow_disk"]
        client.put("a", "1")
        etcd.ask("POST", "/reset")
        assert client.get("a") is None
    assert etcd.ask("GET", "/") == {"url": etcd.url, "running": True, "waiting_calls": 0, "faults": []}


def test_control_api_explains_invalid_requests(etcd: ControlProcess) -> None:
    code, text = etcd.refusal("/faults/earthquake")
    assert code == 404 and "/faults/full_disk" in text
    assert etcd.refusal("/advance") == (400, "missing a required argument: 'seconds'")
    assert etcd.refusal("/advance", "seconds=soon") == (400, "could not convert string to float: 'soon'")
    assert etcd.refusal("/faults/refuse", "error=Sunshine") == (400, "Sunshine is no error of pyetcd.errors")
    assert etcd.refusal("/start") == (400, "the server is running already")


@pytest.mark.parametrize(
    "headers",
    [
        {"Origin": "http://other.example"},
        {"Origin": "null"},
        {"Sec_Fetch_Site": "cross-site"},
        {"Origin": "http://other.example", "Host": "other.example"},
    ],
)
def test_cross_site_request_changes_nothing_and_reads_no_file(
    etcd: ControlProcess, tmp_path: Path, headers: dict[str, str]
) -> None:
    (tmp_path / "private.yaml").write_text("token: my-own")
    with Client(etcd.url) as client:
        client.put("mine", "1")
        assert etcd.refusal("/load", f"path={tmp_path}/private.yaml", **headers)[0] == 403
        assert etcd.refusal("/reset", **headers)[0] == 403
        assert etcd.refusal("/faults/", method="DELETE", **headers)[0] == 403
        assert (client.get("token"), client.get("mine") is None) == (None, False)


@pytest.mark.all
def test_http_get_on_the_reset_endpoint_does_not_delete_keys(etcd: ControlProcess) -> None:
    """Older browsers send no origin headers with the GET request for a link or an image."""
    with Client(etcd.url) as client:
        client.put("mine", "1")
        etcd.ask("GET", "/reset")
        assert client.get("mine")


@pytest.mark.parametrize(
    "headers",
    [
        {"Content_Type": "text/plain;charset=UTF-8", "Sec_Fetch_Mode": "cors"},  # Node.js fetch()
        {"Host": "host.docker.internal:2380"},  # from a container
        {"Host": ""},
    ],
)
def test_control_api_accepts_non_browser_clients(etcd: ControlProcess, headers: dict[str, str]) -> None:
    assert etcd.ask("POST", "/advance", "seconds=1", **headers)["running"]


def allowed_origin(etcd: ControlProcess, **headers: str) -> str:
    """Return the Access-Control-Allow-Origin header of a cross-origin request for /version."""
    request = urllib.request.Request(etcd.url + "/version", headers={"Origin": "http://other.example", **headers})
    with urllib.request.urlopen(request, timeout=PATIENCE) as answer:
        return str(answer.headers["Access-Control-Allow-Origin"])


def test_client_port_of_the_test_server_rejects_cross_site_requests_by_default(etcd: ControlProcess) -> None:
    assert allowed_origin(etcd) == "None"
    with pytest.raises(urllib.error.HTTPError) as refused:
        allowed_origin(etcd, Host="other.example")
    assert refused.value.code == 421


def test_server_accepts_cross_origin_requests_with_wildcard_cors_and_host_whitelist_flags() -> None:
    etcd = ControlProcess("--cors=*", "--host-whitelist=*")
    try:
        assert allowed_origin(etcd, Host="other.example") == "*"
    finally:
        etcd.process.kill()
        etcd.process.communicate()
        etcd.process.wait(PATIENCE)


def test_invalid_etcd_flag_fails_without_traceback() -> None:
    run = subprocess.run([*COMMAND, "--election-timeout=1"], capture_output=True, text=True, timeout=PATIENCE)
    assert run.returncode == 1
    assert "--election-timeout" in run.stderr and "Traceback" not in run.stderr
