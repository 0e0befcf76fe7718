"""Start new cluster members.

A member is started either as a local process or through a user-supplied command, such as ssh. If neither is possible,
this module prints the member's command line for the user to run.
"""

from __future__ import annotations

import shlex
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path

from pyetcd.base.durable_files import write_atomically

from ...errors import MigrateError
from ...local_host import is_local_host
from .member_pairing import peer_host
from .membership_model import MemberAddress
from .new_member_command_line import quote_command

RESTART_DELAY_SECONDS = 5.0  # delay before restarting a member that failed
START_GRACE_SECONDS = 60.0  # delay after a start command that succeeded, because the member may still be starting
MAX_LOG_LINE = 300
MAX_FAILED_STARTS = 5  # One start can fail because a port or a peer is briefly unavailable.


class Launcher:
    """Starts members, which keep running after this process exits.

    ``template`` is the optional ``--run`` template, a shell command that starts a member, for example through ssh. In
    the template, ``{name}``, ``{host}`` and ``{command}`` stand for the member's name, host and command line.
    ``output`` prints a message for the user.
    """

    def __init__(self, folder: Path, template: str, output: Callable[[str], None]) -> None:
        self._directory = folder
        self._template = template
        self._output = output
        self._started: dict[str, tuple[subprocess.Popen[bytes], float]] = {}
        self._printed: set[str] = set()
        self._launches: Counter[str] = Counter()

    def start(self, address: MemberAddress, argv: Sequence[str], wrapper: Sequence[str] = ()) -> None:
        """Start a new member.

        If the member belongs on another host and there is no ``--run`` template, the method only prints the command for
        the user to run.

        Args:
            address: The member's name and URLs.
            argv: The member's command line.
            wrapper: An optional wrapper command to put in front of the command line.

        Raises:
            MigrateError: If an earlier call started the member, and that process is still running or exited only
                recently. The message says what is known about the process.
        """
        process, since = self._started.get(address.name, (None, 0.0))
        self._save_command(address, argv)
        if not self._template and not is_local_host(peer_host(address)):
            self._print_command(address, [*wrapper, *argv])
        elif process is None or _has_failed(process, time.monotonic() - since):
            self._launch(address, [*wrapper, *argv])
        elif process.returncode:
            raise MigrateError(f"{address.name} exited with status {process.returncode}: {self._last_line(address)}")
        else:
            raise MigrateError(f"{address.name} was started but does not respond yet (see {self._log_path(address)})")

    def persistent_failure(self, address: MemberAddress) -> str:
        """Return the last log line of a member that keeps exiting with an error, or "".

        A failure of the ``--run`` command does not count, because it can be a network outage.
        """
        if self._template or self._launches[address.name] < MAX_FAILED_STARTS:
            return ""
        return self._last_line(address) if (self._started[address.name][0].poll() or 0) > 0 else ""

    def has_started(self, address: MemberAddress, argv: Sequence[str]) -> bool:
        """Return whether this process or an earlier run has already started the member.

        ``argv`` is the member's command line. Its ``--data-dir`` flag identifies the member.
        """
        known = shlex.split(self._saved_command(address))
        return any(arg in known for arg in argv if arg.startswith("--data-dir="))

    def start_command_finished(self, address: MemberAddress) -> bool:
        """Return whether the member's ``--run`` command has succeeded and the member should be running by now.

        A member has START_GRACE_SECONDS to start, counted from the launch of the command.
        """
        process, since = self._started.get(address.name, (None, 0.0))
        succeeded = bool(self._template) and process is not None and process.poll() == 0
        return succeeded and time.monotonic() - since > START_GRACE_SECONDS

    def describe_members(self, addresses: Sequence[MemberAddress]) -> str:
        """Return a message that says where the members' command lines and logs are stored.

        Where it applies, the message also warns that nothing will restart the members after a crash.
        """
        lines = []
        for address in addresses:
            files = {"command line": self._directory / f"{address.name}.command", "log": self._log_path(address)}
            found = [f"{what} in {file}" for what, file in files.items() if file.exists()]
            lines.append(f"  {address.name}: {', '.join([*address.client_urls, *found])}")
        # A template without {command}, such as "systemctl start {name}", presumably uses a process supervisor.
        if not self._template or "{command}" in self._template:
            lines.append(
                "No process supervisor restarts these members after a crash or a reboot. Copy their command lines "
                "into a supervisor such as systemd."
            )
        return "\n".join(lines)

    def _print_command(self, address: MemberAddress, argv: Sequence[str]) -> None:
        text = quote_command(argv)
        if text not in self._printed:
            self._printed.add(text)
            self._output(f"to continue, run this command on {peer_host(address)}:\n\n    {text}\n")

    def _launch(self, address: MemberAddress, argv: Sequence[str]) -> None:
        command = ["/bin/sh", "-c", fill_template(self._template, address, argv)] if self._template else list(argv)
        with self._log_path(address).open("ab") as log:
            try:
                process = subprocess.Popen(
                    command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
                )
            except OSError as error:
                raise MigrateError(f"cannot start {command[0]}: {error.strerror}") from None
        self._started[address.name] = process, time.monotonic()
        self._launches[address.name] += 1

    def _save_command(self, address: MemberAddress, argv: Sequence[str]) -> None:
        """Write the member's command line to a file, for later use in a process supervisor."""
        if self._saved_command(address) != quote_command(argv) + "\n":
            write_atomically(self._directory / f"{address.name}.command", quote_command(argv))

    def _saved_command(self, address: MemberAddress) -> str:
        file = self._directory / f"{address.name}.command"
        return file.read_text() if file.exists() else ""

    def _log_path(self, address: MemberAddress) -> Path:
        return self._directory / f"{address.name}.log"

    def _last_line(self, address: MemberAddress) -> str:
        lines = self._log_path(address).read_text(errors="replace").strip().splitlines()
        return f"{lines[-1][:MAX_LOG_LINE] if lines else 'no output'} (see {self._log_path(address)})"


def _has_failed(process: subprocess.Popen[bytes], seconds: float) -> bool:
    status = process.poll()
    return status is not None and seconds > (RESTART_DELAY_SECONDS if status else START_GRACE_SECONDS)


def fill_template(template: str, address: MemberAddress, argv: Sequence[str]) -> str:
    """Return the ``--run`` template with its placeholders filled in and quoted for the shell.

    ``{name}`` and ``{host}`` come from ``address``. ``{command}`` is the command line ``argv``.
    """
    text = template.replace("{name}", shlex.quote(address.name)).replace("{host}", shlex.quote(peer_host(address)))
    # Quote the command line twice, because two shells parse it. The local shell passes it to a program such as ssh as
    # one argument, and the remote shell splits it into words.
    return text.replace("{command}", shlex.quote(quote_command(argv)))


def starts_here(template: str, address: MemberAddress) -> bool:
    """Return whether this process starts the member directly. ``template`` is the value of ``--run``."""
    return not template and is_local_host(peer_host(address))
