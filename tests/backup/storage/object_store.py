"""Run SeaweedFS on the loopback interface, and direct all S3 clients to it through environment variables."""

from __future__ import annotations

import json
import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

from obstore.exceptions import BaseError
from obstore.store import S3Store

from pyetcd.launch.ports import free_port
from pyetcd.launch.program import Program
from tests.backup.programs import from_conda

BUCKET, USER = "archives", "recorder"
PARTS = ("master", "volume", "filer", "s3")


class ObjectStore(Program):
    """An S3 server with one administrator account. The first write creates the bucket."""

    pause = 0.2

    def __init__(self, folder: Path | None = None) -> None:
        super().__init__([str(from_conda("weed"))], folder, ())
        self.cwd = self.folder
        self.secret = secrets.token_hex(16)
        self.ports = {f"{part}.{kind}": free_port() for part in PARTS for kind in ("port", "port.grpc")}
        self.endpoint = f"127.0.0.1:{self.ports['s3.port']}"

    def start(self, timeout: float = 180) -> float:
        user = {"name": USER, "credentials": [{"accessKey": USER, "secretKey": self.secret}], "actions": ["Admin"]}
        self.folder.mkdir(parents=True, exist_ok=True)
        (self.folder / "users.json").write_text(json.dumps({"identities": [user]}))
        return super().start(timeout)

    def arguments(self) -> list[str]:
        alone = ["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.peers=none", "-master.telemetry=false"]
        files = ["-dir=.", "-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock", "-s3.config=users.json"]
        room = ["-volume.max=100", "-volume.minFreeSpace=0"]
        ports = [f"-{name}={port}" for name, port in self.ports.items()]
        return [*self.command, "server", "-s3", "-s3.port.iceberg=0", *alone, *files, *room, *ports]

    def is_ready(self) -> bool:
        try:
            with self.in_environment():
                S3Store(BUCKET, retry_config={"max_retries": 0}).put("ready", b"yes")
        except (BaseError, OSError):
            return False
        return True

    def kill(self) -> int:
        """Kill the server, and delete the Unix sockets that it always creates in /tmp."""
        status = super().kill()
        for part in PARTS:
            Path(f"/tmp/seaweedfs-{part}-grpc-{self.ports[f'{part}.port.grpc']}.sock").unlink(missing_ok=True)
        return status

    def new_url(self) -> str:
        return f"s3://{BUCKET}/{secrets.token_hex(4)}"

    @contextmanager
    def in_environment(self) -> Iterator[None]:
        """Point this process and its children at this server, and hide the user's own AWS settings."""
        others = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
        login = {"AWS_ACCESS_KEY_ID": USER, "AWS_SECRET_ACCESS_KEY": self.secret, "AWS_ALLOW_HTTP": "true"}
        with patch.dict(os.environ, others | login | {"AWS_ENDPOINT_URL": f"http://{self.endpoint}"}, clear=True):
            yield
