"""Run two Vault nodes that use etcd for storage and for their leader lock."""

from __future__ import annotations

import json
import signal
from collections.abc import Sequence
from pathlib import Path

from pyetcd.compat.kubernetes.processes import Process
from pyetcd.launch.ports import free_port

from .json_http import request
from .polling import wait_for


class VaultNode(Process):
    def __init__(self, programs: Path, folder: Path, name: str) -> None:
        self._config = folder / f"{name}.json"
        command = [str(programs / "bin" / "vault"), "server", f"-config={self._config}"]
        super().__init__(command, folder / f"{name}.log", env={"HOME": str(folder)})
        self._address, self._cluster_address = (f"127.0.0.1:{free_port()}" for _ in range(2))
        self.api = f"http://{self._address}/v1"

    def launch(self, urls: Sequence[str]) -> None:
        """Start the Vault node with the etcd endpoints ``urls``. Do not wait for the node to become ready."""
        listener = {"address": self._address, "cluster_address": self._cluster_address, "tls_disable": True}
        settings = {
            "storage": {"etcd": {"address": ",".join(urls), "etcd_api": "v3", "ha_enabled": "true"}},
            "listener": {"tcp": listener},
            "api_addr": f"http://{self._address}",
            "cluster_addr": f"https://{self._cluster_address}",
            "disable_mlock": True,
        }
        self._config.write_text(json.dumps(settings))
        self.start()

    def unseal(self, key: str) -> None:
        wait_for(lambda: request("PUT", f"{self.api}/sys/unseal", {"key": key}), "Vault is unsealed")
        wait_for(lambda: request("GET", f"{self.api}/sys/health?standbyok=true"), "Vault is active or on standby")

    def is_active(self) -> bool:
        return request("GET", f"{self.api}/sys/health") is not None


class Vault:
    """A Vault cluster that consists of an active node and a standby node."""

    name = "Vault"
    lock_prefix = "/vault/core/lock/"

    def __init__(self, programs: Path, folder: Path) -> None:
        self._nodes = [VaultNode(programs, folder, f"vault{number}") for number in range(2)]
        self._key = ""
        self._token: dict[str, str] = {}
        self._written: list[str] = []

    def start(self, urls: Sequence[str]) -> None:
        first, second = self._nodes
        for node in self._nodes:
            node.launch(urls)
        shares = {"secret_shares": 1, "secret_threshold": 1}
        secrets = wait_for(lambda: request("PUT", f"{first.api}/sys/init", shares), "Vault is initialized")
        self._key, self._token = secrets["keys"][0], {"X-Vault-Token": secrets["root_token"]}
        first.unseal(self._key)
        mount = f"{first.api}/sys/mounts/data"
        wait_for(lambda: request("POST", mount, {"type": "kv"}, self._token), "Vault has a key-value engine")
        second.unseal(self._key)

    def switch_endpoints(self, urls: Sequence[str]) -> None:
        """Restart the Vault nodes so that they use the etcd endpoints ``urls``.

        The standby node restarts first. It then takes over the leader lock when the active node restarts.
        """
        for node in sorted(self._nodes, key=VaultNode.is_active):
            node.stop()
            node.launch(urls)
            node.unseal(self._key)
        self._active_node()

    def leader(self) -> object:
        """Return the URL of the active node (Vault's leader), and the time at which that node became active.

        The result therefore changes with every change of leadership.
        """
        api = self._active_node().api
        return api, wait_for(lambda: request("GET", f"{api}/sys/leader"), "Vault reports its leader")["active_time"]

    def write_and_read_back(self, text: str) -> bool:
        """Store a secret, and return whether all secrets that were stored so far can be read."""
        api = f"{self._active_node().api}/data"
        wait_for(lambda: request("PUT", f"{api}/{text}", {"text": text}, self._token), "Vault stores a secret")
        self._written.append(text)
        found = [request("GET", f"{api}/{name}", None, self._token) for name in self._written]
        return [secret and secret["data"]["text"] for secret in found] == self._written

    def stop(self) -> None:
        for node in self._nodes:
            node.stop(signal.SIGKILL)

    def _active_node(self) -> VaultNode:
        return wait_for(lambda: next(filter(VaultNode.is_active, self._nodes), None), "a Vault node is active")
