"""Start new members locally, through a user-supplied remote command, or by printing the command to run."""

from __future__ import annotations

import shlex
import socket
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from pyetcd.durable_files import write_whole

from ..errors import MigrateError
from .cluster_view import MemberAddress
from .command_line import shown
from .member_pairs import host_of

PAUSE_SECONDS = 5.0  # delay before restarting a member that failed
LEFT_SECONDS = 60.0  # delay after a start command that succeeded, because the member may still be starting
SHOWN_LINE = 300


class Launcher:
    """Starts members, which keep running after this process exits.

    ``run`` is an optional shell command template with ``{name}``, ``{host}`` and ``{command}``. ``say`` prints a
    message for the user.
    """

    def __init__(self, folder: Path, run: str, say: Callable[[str], None]) -> None:
        self._folder = folder
        self._run = run
        self._say = say
        self._started: dict[str, tuple[subprocess.Popen[bytes], float]] = {}
        self._told: set[str] = set()

    def start(self, place: MemberAddress, words: Sequence[str], before: Sequence[str] = ()) -> None:
        """Start a member. If it was already started, raise MigrateError with its status.

        ``before`` is a command prefix that runs the member's command line.
        """
        process, since = self._started.get(place.name, (None, 0.0))
        self._note(place, words)
        if not self._run and not is_here(host_of(place)):
            self._tell(place, [*before, *words])
        elif process is None or _has_failed(process, time.monotonic() - since):
            self._launch(place, [*before, *words])
        elif process.returncode:
            raise MigrateError(f"{place.name} exited with status {process.returncode}: {self._last_line(place)}")
        else:
            raise MigrateError(f"{place.name} was started but does not respond yet (see {self._log(place)})")

    def has_started(self, place: MemberAddress, words: Sequence[str]) -> bool:
        """Return whether this command or an earlier one has started a member with this data directory."""
        known = shlex.split(self._noted(place))
        return any(word in known for word in words if word.startswith("--data-dir="))

    def has_done_its_part(self, place: MemberAddress) -> bool:
        """Return whether the user's command succeeded so long ago that the member should be running."""
        process, since = self._started.get(place.name, (None, 0.0))
        has_ended_well = bool(self._run) and process is not None and process.poll() == 0
        return has_ended_well and time.monotonic() - since > LEFT_SECONDS

    def _tell(self, place: MemberAddress, words: Sequence[str]) -> None:
        text = shown(words)
        if text not in self._told:
            self._told.add(text)
            self._say(
                f"run this command on {host_of(place)}; the replacement then continues automatically:\n\n    {text}\n"
            )

    def _launch(self, place: MemberAddress, words: Sequence[str]) -> None:
        command = ["/bin/sh", "-c", filled(self._run, place, words)] if self._run else list(words)
        with self._log(place).open("ab") as log:
            try:
                process = subprocess.Popen(
                    command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
                )
            except OSError as error:
                raise MigrateError(f"cannot start {command[0]}: {error.strerror}") from None
        self._started[place.name] = process, time.monotonic()

    def _note(self, place: MemberAddress, words: Sequence[str]) -> None:
        """Write the member's command line to a file, for later use in a process supervisor."""
        if self._noted(place) != shown(words) + "\n":
            write_whole(self._folder / f"{place.name}.command", shown(words))

    def _noted(self, place: MemberAddress) -> str:
        file = self._folder / f"{place.name}.command"
        return file.read_text() if file.exists() else ""

    def _log(self, place: MemberAddress) -> Path:
        return self._folder / f"{place.name}.log"

    def _last_line(self, place: MemberAddress) -> str:
        lines = self._log(place).read_text(errors="replace").strip().splitlines()
        return f"{lines[-1][:SHOWN_LINE] if lines else 'no output'} (see {self._log(place)})"


def _has_failed(process: subprocess.Popen[bytes], seconds: float) -> bool:
    status = process.poll()
    return status is not None and seconds > (PAUSE_SECONDS if status else LEFT_SECONDS)


def filled(run: str, place: MemberAddress, words: Sequence[str]) -> str:
    """Fill in the user's command template. The member's command is quoted again for the shell that passes it on."""
    text = run.replace("{name}", shlex.quote(place.name)).replace("{host}", shlex.quote(host_of(place)))
    return text.replace("{command}", shlex.quote(shown(words)))


def is_here(host: str) -> bool:
    """Return whether an IP address or host name belongs to this machine."""
    try:
        found = socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM)
    except OSError:
        return False
    return any(_can_bind(family, address) for family, _, _, _, address in found)


def _can_bind(family: int, address: tuple[Any, ...]) -> bool:
    with socket.socket(family, socket.SOCK_STREAM) as probe:
        try:
            probe.bind(address)
        except OSError:
            return False
    return True
