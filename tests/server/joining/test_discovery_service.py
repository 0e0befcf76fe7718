"""Connections to a discovery service: TLS certificates and proxy environment variables."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from pathlib import Path

import pytest

from pyetcd.launch.certificates import Authority
from pyetcd.launch.ports import free_port
from tests.servers import UPSTREAM_ETCD, NotReady, Server, command_under_test, etcdctl

REASON = re.compile(r"failed to join discovery cluster \((.*?)\)[\"\\]")


class Unlisted(Server):
    """A member that is started without --initial-cluster."""

    def arguments(self) -> list[str]:
        return [each for each in super().arguments() if not each.startswith("--initial-cluster=")]


def refusal(command: Sequence[str], folder: Path, flags: list[str]) -> str:
    """Return the error with which the member fails to start."""
    member = Unlisted(command, folder, ["--discovery-token=secret", *flags])
    with pytest.raises(NotReady):
        member.start()
    found = REASON.search(member.log_text())
    assert found, member.log_text()
    return found[1]


@pytest.mark.parametrize(
    "names",
    [
        {"cert": "own.crt"},
        {"key": "own.key"},
        {"cert": "own.crt", "key": "other.key"},
        {"cert": "own.crt", "key": "."},
        {"cacert": "nowhere"},
    ],
)
def test_unusable_discovery_certificates_fail_with_the_same_error_as_etcd(
    names: dict[str, str], tmp_path: Path
) -> None:
    authority = Authority(tmp_path / "ca")
    for name in ("own", "other"):
        authority.issue(name, name)
    flags = [f"--discovery-{flag}={tmp_path / 'ca' / name}" for flag, name in names.items()]
    flags.append(f"--discovery-endpoints=https://127.0.0.1:{free_port()}")
    assert refusal(command_under_test(), tmp_path / "ours", flags) == refusal(
        UPSTREAM_ETCD, tmp_path / "official", flags
    )


def test_discovery_ignores_proxy_environment_variables(tmp_path: Path) -> None:
    """etcd's discovery client also ignores these variables."""
    service, nobody = Server(UPSTREAM_ETCD, tmp_path / "service"), f"http://127.0.0.1:{free_port()}"
    service.start()
    try:
        assert etcdctl(service.endpoint, "put", "/_etcd/registry/secret/_config/size", "1").returncode == 0
        flags = ["--discovery-token=secret", f"--discovery-endpoints=http://{service.endpoint}"]
        proxies = dict.fromkeys(("http_proxy", "https_proxy", "grpc_proxy"), nobody)
        member = Unlisted(command_under_test(), tmp_path / "member", flags, environment={**os.environ, **proxies})
        member.start()
        member.stop()
    finally:
        service.kill()
