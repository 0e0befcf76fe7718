"""Start new members locally, through a user-supplied remote command, or by printing the command to run."""

from __future__ import annotations

import shlex
import socket
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from pyetcd.durable_files import write_atomically

from ..errors import MigrateError
from .member_pairing import peer_host
from .membership_model import MemberAddress
from .start_command_line import quote_command

RESTART_DELAY_SECONDS = 5.0  # delay before restarting a member that failed
START_GRACE_SECONDS = 60.0  # delay after a start command that succeeded, because the member may still be starting
MAX_LOG_LINE = 300


class Launcher:
    """Starts members, which keep running after this process exits.

    ``run`` is the optional ``--run`` template, a shell command that starts a member, for example through ssh. In the
    template, ``{name}``, ``{host}`` and ``{command}`` stand for the member's name, host and command line. ``output``
    prints a message for the user.
    """

    def __init__(self, folder: Path, run: str, output: Callable[[str], None]) -> None:
        self._directory = folder
        self._run = run
        self._output = output
        self._started: dict[str, tuple[subprocess.Popen[bytes], float]] = {}
        self._printed: set[str] = set()

    def start(self, place: MemberAddress, words: Sequence[str], before: Sequence[str] = ()) -> None:
        """Start a new member.

        If the member belongs on another host and there is no ``--run`` template, the method only prints the command for
        the user to run.

        Args:
            place: The member's name and URLs.
            words: The member's command line.
            before: An optional wrapper command to put in front of the command line.

        Raises:
            MigrateError: If an earlier call started the member, and that process is still running or exited only
                recently. The message says what is known about the process.
        """
        process, since = self._started.get(place.name, (None, 0.0))
        self._save_command(place, words)
        if not self._run and not is_local_host(peer_host(place)):
            self._print_command(place, [*before, *words])
        elif process is None or _has_failed(process, time.monotonic() - since):
            self._launch(place, [*before, *words])
        elif process.returncode:
            raise MigrateError(f"{place.name} exited with status {process.returncode}: {self._last_line(place)}")
        else:
            raise MigrateError(f"{place.name} was started but does not respond yet (see {self._log(place)})")

    def has_started(self, place: MemberAddress, words: Sequence[str]) -> bool:
        """Return whether this process or an earlier run has already started the member.

        ``words`` is the member's command line. Its ``--data-dir`` flag identifies the member.
        """
        known = shlex.split(self._saved_command(place))
        return any(arg in known for arg in words if arg.startswith("--data-dir="))

    def start_command_finished(self, place: MemberAddress) -> bool:
        """Return whether the member's ``--run`` command has succeeded and the member should be running by now.

        A member has START_GRACE_SECONDS to start, counted from the launch of the command.
        """
        process, since = self._started.get(place.name, (None, 0.0))
        succeeded = bool(self._run) and process is not None and process.poll() == 0
        return succeeded and time.monotonic() - since > START_GRACE_SECONDS

    def describe_members(self, places: Sequence[MemberAddress]) -> str:
        """Return a message that says where the members' command lines and logs are stored.

        Where it applies, the message also warns that nothing will restart the members after a crash.
        """
        lines = []
        for place in places:
            files = {"command line": self._directory / f"{place.name}.command", "log": self._log(place)}
            found = [f"{what} in {file}" for what, file in files.items() if file.exists()]
            lines.append(f"  {place.name}: {', '.join([*place.client_urls, *found])}")
        # A template without {command}, such as "systemctl start {name}", presumably uses a process supervisor.
        if not self._run or "{command}" in self._run:
            lines.append(
                "No process supervisor restarts these members after a crash or a reboot. Copy their command lines "
                "into a supervisor such as systemd."
            )
        return "\n".join(lines)

    def _print_command(self, place: MemberAddress, words: Sequence[str]) -> None:
        text = quote_command(words)
        if text not in self._printed:
            self._printed.add(text)
            self._output(f"to continue, run this command on {peer_host(place)}:\n\n    {text}\n")

    def _launch(self, place: MemberAddress, words: Sequence[str]) -> None:
        command = ["/bin/sh", "-c", fill_template(self._run, place, words)] if self._run else list(words)
        with self._log(place).open("ab") as log:
            try:
                process = subprocess.Popen(
                    command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
                )
            except OSError as error:
                raise MigrateError(f"cannot start {command[0]}: {error.strerror}") from None
        self._started[place.name] = process, time.monotonic()

    def _save_command(self, place: MemberAddress, words: Sequence[str]) -> None:
        """Write the member's command line to a file, for later use in a process supervisor."""
        if self._saved_command(place) != quote_command(words) + "\n":
            write_atomically(self._directory / f"{place.name}.command", quote_command(words))

    def _saved_command(self, place: MemberAddress) -> str:
        file = self._directory / f"{place.name}.command"
        return file.read_text() if file.exists() else ""

    def _log(self, place: MemberAddress) -> Path:
        return self._directory / f"{place.name}.log"

    def _last_line(self, place: MemberAddress) -> str:
        lines = self._log(place).read_text(errors="replace").strip().splitlines()
        return f"{lines[-1][:MAX_LOG_LINE] if lines else 'no output'} (see {self._log(place)})"


def _has_failed(process: subprocess.Popen[bytes], seconds: float) -> bool:
    status = process.poll()
    return status is not None and seconds > (RESTART_DELAY_SECONDS if status else START_GRACE_SECONDS)


def fill_template(run: str, place: MemberAddress, words: Sequence[str]) -> str:
    """Return the ``--run`` template ``run`` with its placeholders filled in and quoted for the shell.

    ``{name}`` and ``{host}`` come from the member address ``place``. ``{command}`` is the command line ``words``.
    """
    text = run.replace("{name}", shlex.quote(place.name)).replace("{host}", shlex.quote(peer_host(place)))
    # Quote the command line twice, because two shells parse it. The local shell passes it to a program such as ssh as
    # one argument, and the remote shell splits it into words.
    return text.replace("{command}", shlex.quote(quote_command(words)))


def is_local_host(host: str) -> bool:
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
