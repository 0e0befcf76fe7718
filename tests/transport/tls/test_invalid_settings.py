"""Invalid TLS settings make etcd and pyetcd fail at startup with the same last log line."""

from __future__ import annotations

import json
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyetcd.launch.certificates import Authority
from pyetcd.operations.config.command_line import parse_command_line
from pyetcd.operations.config.load import load_config
from pyetcd.operations.config.raw_flag_values import FatalExit
from pyetcd.operations.logs.logger import Level, Logger, LogOutput
from pyetcd.server.ports.listeners import AutoTLSError, ListenError, Listeners, ServingError
from tests.servers import free_ports
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all

HTTPS = "--listen-client-urls=https://127.0.0.1:{a}"
HTTP = "--listen-client-urls=http://127.0.0.1:{a}"
PEER = "--listen-peer-urls=https://127.0.0.1:{b}"
SERVER = "--cert-file={d}/server.crt --key-file={d}/server.key"
SUITE = "--cipher-suites=TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"

CASES = [
    HTTPS,
    f"{HTTPS} --cert-file={{d}}/server.crt",
    f"{HTTPS} --key-file={{d}}/server.key",
    f"{HTTPS} --cert-file={{d}}/nothere --key-file={{d}}/server.key",
    f"{HTTPS} --cert-file={{d}} --key-file={{d}}/server.key",
    f"{HTTPS} --cert-file={{d}}/server.crt --key-file={{d}}/client.key",
    f"{HTTPS} --cert-file={{d}}/garbage --key-file={{d}}/server.key",
    f"{HTTPS} --cert-file={{d}}/server.crt --key-file={{d}}/garbage",
    f"{HTTPS} --cert-file={{d}}/server.crt --key-file={{d}}/server.crt",
    f"{HTTPS} --cert-file={{d}}/server.key --key-file={{d}}/server.key",
    f"{HTTPS} {SERVER} --client-cert-file={{d}}/client.crt",
    f"{HTTPS} {SERVER} --client-cert-file={{d}}/client.crt --client-key-file={{d}}/server.key",
    f"{HTTPS} {SERVER} --trusted-ca-file={{d}}/nothere",
    f"{HTTPS} {SERVER} --cipher-suites=FOO",
    f"{HTTPS} {SERVER} --cipher-suites=",
    f"{HTTPS} {SERVER} --cipher-suites=TLS_AES_128_GCM_SHA256",
    f"{HTTPS} {SERVER} {SUITE}",
    f"{HTTPS} {SERVER} {SUITE} --tls-min-version=TLS1.3",
    f"{HTTPS} {SERVER} --tls-min-version=TLS1.3 --tls-max-version=TLS1.2",
    f"{HTTPS} {SERVER} --tls-min-version=TLS1.1",
    f"{HTTPS} --auto-tls --self-signed-cert-validity=0",
    f"{HTTP} --listen-client-http-urls=http://127.0.0.1:{{a}}",
    f"{HTTP} --listen-client-http-urls=https://127.0.0.1:{{b}}",
    f"{HTTP} --listen-metrics-urls=https://127.0.0.1:{{b}}",
    f"{HTTP} --listen-metrics-urls=http://127.0.0.1:{{a}}",
    f"{HTTP} {PEER}",
    f"{HTTP} {PEER} --peer-auto-tls --self-signed-cert-validity=0",
    f"{HTTP} {PEER} --peer-cert-file={{d}}/nothere --peer-key-file={{d}}/server.key",
    f"{HTTP} {PEER} --peer-cert-file={{d}}/server.crt --peer-key-file={{d}}/server.key "
    "--peer-cert-allowed-cn=a --peer-cert-allowed-hostname=b,c",
    f"{HTTP} --listen-peer-urls=http://127.0.0.1:{{taken}}",
    "--listen-client-urls=http://127.0.0.1:{taken}",
    "--listen-client-urls=http://localhost:{taken}",
    f"{HTTP} --listen-metrics-urls=http://127.0.0.1:{{taken}}",
    f"{HTTP} --listen-peer-urls=http://127.0.0.1:{{a}}",
    f"{HTTP} --listen-peer-urls=http://0.0.0.0:{{a}}",
    "--listen-client-urls=http://0.0.0.0:{a} --listen-peer-urls=http://127.0.0.1:{a}",
    f"{HTTP} --listen-peer-urls=http://127.0.0.1:{{b}},http://localhost:{{b}}",
    f"{HTTP} --listen-peer-urls=http://127.0.0.1:{{b}} --listen-metrics-urls=http://127.0.0.1:{{b}}",
    "--listen-client-urls=unix://{d}/no/such/folder/socket:1",
]


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("certificates")
    authority = Authority(folder)
    authority.server()
    authority.issue("client", "client")
    (folder / "garbage").write_text("nothing\n")
    return folder


@pytest.fixture
def taken() -> Iterator[int]:
    with socket.socket() as listening:
        listening.bind(("127.0.0.1", 0))
        listening.listen()
        yield listening.getsockname()[1]


def arguments(case: str, files: Path, taken: int, data: Path) -> list[str]:
    text = case.format(a=next(free_ports), b=next(free_ports), d=files, taken=taken)
    peer = next(free_ports)
    own = f"--name=m --data-dir={data} --advertise-client-urls=http://127.0.0.1:1 "
    own += f"--initial-cluster=m=http://127.0.0.1:{peer} --initial-advertise-peer-urls=http://127.0.0.1:{peer}"
    if "--listen-peer-urls" not in text:
        own += f" --listen-peer-urls=http://127.0.0.1:{peer}"
    return [*own.split(), *text.split()]


def last_words(lines: list[str]) -> tuple[str, str, str]:
    """Return the level, message and error of the last log line above the info level."""
    found = [json.loads(line) for line in lines if line.startswith("{")]
    last = [line for line in found if line["level"] in ("fatal", "warn")][-1]
    return last["level"], last["msg"], last["error"]


def official(flags: list[str]) -> tuple[str, str, str]:
    done = subprocess.run([str(require_tool("etcd")), *flags], capture_output=True, text=True, timeout=60)
    assert done.returncode == 1
    # Other goroutines of etcd can still log warnings between its fatal error and its exit.
    lines = done.stderr.splitlines()
    return last_words([line for line in lines if '"level":"fatal"' in line] or lines)


def ours(flags: list[str], capfd: pytest.CaptureFixture[str]) -> tuple[str, str, str]:
    """Open the listeners as the server does at startup, without a member. Return the expected last log line."""
    try:
        config, _ = load_config(["etcd", *flags], parse_command_line(flags), {})
    except FatalExit:
        return last_words(capfd.readouterr().err.splitlines())
    listeners = Listeners(config, Logger(LogOutput([]), Level.FATAL))
    with pytest.raises(ListenError) as caught:
        listeners.bind()
    error = caught.value
    if isinstance(error, AutoTLSError):
        return "fatal", error.message, str(error)
    return "fatal", "listener failed" if isinstance(error, ServingError) else "discovery failed", str(error)


@pytest.mark.parametrize("case", CASES)
def test_invalid_tls_settings_fail_with_the_same_last_log_line_as_etcd(
    case: str, files: Path, taken: int, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    flags = arguments(case, files, taken, tmp_path / "data")
    heard = ours(flags, capfd)
    assert heard == official(flags)
