"""Control a mirror, an export or a move through its command line, JSON output and control socket."""

from __future__ import annotations

import json
import subprocess
from base64 import b64decode
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from pyetcd.migrate.runner.control_socket import send_command

from pyetcd.launch.etcd_process import Advertised
from pyetcd.launch.ports import free_port
from pyetcd.launch.program import Program
from tests.migrate.guarantees.application import PREFIX
from tests.migrate.guarantees.clusters import LARGE_REQUESTS, PASSWORD
from tests.migrate.guarantees.mutations import mutated_command
from tests.migrate.guarantees.plan import Plan
from tests.migrate.guarantees.session import PATIENCE_SECONDS, Stuck, eventually
from tests.migrate.migration_process import run_subcommand
from tests.servers import LOW_BCRYPT_COST, command_under_test


class Migration(Program):
    """The long-running ``pyetcd migrate`` process. A mirror has no ``target`` and serves clients at ``endpoint``."""

    def __init__(self, plan: Plan, folder: Path, data_dir: Path, source: str, target: str) -> None:
        self.data_dir, self.source = data_dir, source
        self.snapshot = folder / "seed.db"
        self.endpoint = f"127.0.0.1:{free_port()}"
        if target:
            flags = [f"--to={target}"]
        else:
            urls = Advertised(f"http://{self.endpoint}", f"http://127.0.0.1:{free_port()}")
            flags = [f"--listen-client-urls={urls.client}", f"--listen-peer-urls={urls.peer}", *urls.flags()]
            flags += [LOW_BCRYPT_COST, LARGE_REQUESTS]
        if plan.forwards:
            flags.append("--forward-writes")
        if plan.overwrites:
            flags.append("--overwrite")
        if plan.prefix:
            flags.append(f"--prefix={PREFIX}")
        if plan.scenario == "exact-move":
            flags.append(f"--seed={self.snapshot}")
        if plan.authentication:
            (folder / "password").write_text(PASSWORD)
            for side in ("", "to-") if target else ("",):
                flags += [f"--{side}user=root", f"--{side}password-file={folder / 'password'}"]
        verb = "export" if plan.method == "export" else "start"
        program = mutated_command(plan.mutation) if plan.mutation else command_under_test()
        super().__init__((*program, "migrate", verb), folder, flags)

    def arguments(self) -> list[str]:
        return [*self.command, f"--from={self.source}", f"--data-dir={self.data_dir}", *self.flags]

    def require_running(self) -> None:
        if (status := self.process.poll()) is not None:
            raise Stuck(f"the migration exited with {status}: {self.log_text(self.log_start)[-600:]}")

    def await_status(self, goal: str, condition: Callable[[dict[str, Any]], object]) -> dict[str, Any]:
        status = {}

        def reached() -> object:
            nonlocal status
            self.require_running()
            status = send_command(self.data_dir, "status", timeout=PATIENCE_SECONDS)
            return condition(status)

        try:
            eventually(goal, reached)
        except Stuck as error:
            raise Stuck(f"{error}; the last status was {status}") from None
        return status

    def await_replication(self) -> str:
        """Wait until the process replicates in either direction, and return its state."""

        def replicates(status: dict[str, Any]) -> object:
            return status.get("revision") if status["state"] == "following" else status.get("reverse")

        return self.await_status("replication to start", replicates)["state"]

    def await_revision(self, revision: int) -> None:
        def has_revision(status: dict[str, Any]) -> bool:
            following = status["state"] == "following"
            return (
                status.get("revision", 0) if following else status.get("reverse", {}).get("position", 0)
            ) >= revision

        self.await_status(f"the replication of revision {revision}", has_revision)

    def await_exit(self) -> int:
        try:
            return self.process.wait(PATIENCE_SECONDS)
        except subprocess.TimeoutExpired:
            raise Stuck(f"the migration did not exit within {PATIENCE_SECONDS:g} seconds") from None

    def saved_values(self) -> list[tuple[str, str]]:
        """Return the keys and values in replaced.jsonl."""
        file, pairs = self.data_dir / "migrate" / "replaced.jsonl", []
        for line in file.read_text().splitlines() if file.exists() else ():
            with suppress(json.JSONDecodeError):  # A crash or a full disk can leave a partial line.
                entry = json.loads(line)
                key, value = (b64decode(entry[name]).decode(errors="replace") for name in ("key", "value"))
                pairs.append((key, value))
        return pairs

    def require(self, name: str, *flags: str) -> None:
        if (result := self.subcommand(name, *flags))["exit_status"]:
            raise Stuck(f"'{name}' failed: {result['stderr'].strip() or str(result)[:1000]}")

    def subcommand(self, name: str, *flags: str) -> dict[str, Any]:
        """Run and log a subcommand, and return its JSON output with ``exit_status`` and ``stderr``."""
        result = run_subcommand(name, self.data_dir, *flags, check=False)
        with (self.folder / "commands.log").open("a") as log:
            print(name, *flags, json.dumps(result), file=log)
        return result
