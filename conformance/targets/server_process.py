"""Start the process of a server under test.

If the server's command has placeholders, such as ``{port}`` and ``{data}``, they are filled in. Otherwise, etcd's flags
are added to the command.
"""

from __future__ import annotations

import re
from pathlib import Path

import grpc
from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.pb import rpc_pb2

from ..wire.client import Credentials, connect
from ..wire.probe_endpoint import AUTH_ERRORS, CannotTest, call_rpc

START_SECONDS = 120.0  # A start on a busy machine can take minutes.
PLACEHOLDER = re.compile(r"\{(port|peer|data|host|name|cluster)\}")


def has_placeholders(command: str) -> bool:
    """Return whether a server command has placeholders such as ``{port}``.

    A command with placeholders must contain both ``{port}`` and ``{data}``. Raises CannotTest if either is missing.
    """
    named = set(PLACEHOLDER.findall(command))
    if named and (missing := {"port", "data"} - named):
        raise CannotTest(
            f"the placeholder {{{min(missing)}}} is missing in `{command}`. A server command with placeholders must "
            "contain both {port} (the server's client port) and {data} (a new directory for all of the server's "
            "data)"
        )
    return bool(named)


class ServerProcess(EtcdProcess):
    """The process of a server under test.

    If the command has placeholders, such as ``{port}`` or ``{data}``, they are filled in. Otherwise, etcd's flags are
    added to the command.
    """

    credentials: Credentials | None = None  # Only a command with placeholders can serve TLS.

    def connect(self) -> grpc.Channel:
        return connect(self.endpoint, self.credentials)

    @property
    def has_placeholders(self) -> bool:
        return has_placeholders(" ".join(self.command))

    def placeholders(self) -> dict[str, object]:
        ports = {"host": self.host, "port": self.client_port, "peer": self.peer_port}
        return {**ports, "data": self.data_dir, "name": "default", "cluster": f"default={self.peer_url}"}

    def data_files(self) -> set[Path]:
        """Return the files under the data path, including those with names such as ``{data}.db``."""
        paths = self.data_dir.parent.rglob("*")
        return {each for each in paths if str(each).startswith(str(self.data_dir)) and each.is_file()}

    def arguments(self) -> list[str]:
        if not self.has_placeholders:
            return super().arguments()
        values = self.placeholders()
        return [PLACEHOLDER.sub(lambda found: str(values[found[1]]), argument) for argument in self.command]

    def launch(self) -> int:
        if self.has_placeholders:
            self.data_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        return super().launch()

    def is_ready(self) -> bool:
        return self._serves_reads() if self.has_placeholders else super().is_ready()

    def _serves_reads(self) -> bool:
        try:
            with self.connect() as channel:
                call_rpc(channel, "KV/Range", rpc_pb2.RangeRequest(key=b"x"), rpc_pb2.RangeResponse)
        except grpc.RpcError as error:
            if "CERTIFICATE_VERIFY_FAILED" in (error.details() or ""):
                raise CannotTest(
                    "cannot verify the certificate of the server that the command started. Pass its CA with --cacert, "
                    f"and --tls-server-name unless the certificate is for {self.host}"
                ) from None
            return any(text in (error.details() or "") for text in AUTH_ERRORS)
        return True
