"""Record two Vault nodes or two Patroni nodes while they start, write and restart."""

from __future__ import annotations

import tomllib
from contextlib import ExitStack
from pathlib import Path

from pyetcd.compat.applications import vault_patroni
from pyetcd.compat.applications.vault_patroni.postgresql import Patroni
from pyetcd.compat.applications.vault_patroni.unprivileged_os_user import unprivileged_account
from pyetcd.compat.applications.vault_patroni.vault import Vault
from pyetcd.compat.environment import prepare

from pyetcd.launch.etcd_process import Advertised
from tests.compat.record.recording_proxy import RecordingProxy
from tests.servers import UPSTREAM_ETCD, Server

WRITES = 10


def record_vault(folder: Path) -> Path:
    return _record(Vault(_programs(), folder), folder)


def record_patroni(folder: Path) -> Path:
    with unprivileged_account(_programs()) as account:
        return _record(Patroni(account, folder), folder)


def _programs() -> Path:
    folder = Path(vault_patroni.__file__).parent
    return prepare(folder.name, folder, tomllib.loads((folder / "client.toml").read_text())["environment"])


def _record(application: Vault | Patroni, folder: Path) -> Path:
    source = Server(UPSTREAM_ETCD, folder / "source")
    proxy = RecordingProxy(folder, [source.endpoint])
    urls = [f"http://{proxy.endpoint}"]
    source.advertised = Advertised(urls[0], source.advertised.peer)  # Patroni discovers the members' URLs.
    with ExitStack() as stack:
        stack.enter_context(source)
        stack.enter_context(proxy)
        stack.callback(application.stop)
        application.start(urls)
        assert all(application.write_and_read_back(f"before{number}") for number in range(WRITES))
        application.switch_endpoints(urls)
        assert all(application.write_and_read_back(f"after{number}") for number in range(WRITES))
        application.stop()
        assert proxy.stop() == 0, proxy.log_text()
    return proxy.directory
