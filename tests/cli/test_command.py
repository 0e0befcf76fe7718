"""The top-level command: version output, dispatch to subcommands, startup imports, signals and systemd readiness."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

from pyetcd.cli import main as command
from pyetcd.cli.serve import run_server
from pyetcd.operations.logs.logger import Logger, LogOutput
from pyetcd.server.process.os_setup import notify_ready

SILENT = Logger(LogOutput([]))


def test_version_option_prints_the_same_four_fields_as_etcd(capfd: pytest.CaptureFixture[str]) -> None:
    assert command.main(["--version"]) == 0
    lines = capfd.readouterr().out.splitlines()
    assert lines[0] == "etcd Version: 3.7.1"
    assert [line.partition(": ")[0] for line in lines] == ["etcd Version", "Git SHA", "Go Version", "Go OS/Arch"]


@pytest.mark.parametrize("word", ["-h", "--help", "-help", "--h"])
def test_help_option_prints_usage_and_server_flags(word: str, capfd: pytest.CaptureFixture[str]) -> None:
    assert run_server("pyetcd", ["--name=x", word, "--nonsense"]) == 0
    out, err = capfd.readouterr()
    assert err.startswith("Usage:\n") and "--listen-client-urls 'http://localhost:2379'" in out


def test_missing_subcommand_module_is_reported(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setitem(command.SUB_COMMANDS, "migrate", "pyetcd.no_such_package.cli")
    assert command.main(["migrate", "--help"]) == 1
    assert capfd.readouterr().err == "pyetcd: the migrate command is not included in this installation\n"


def test_subcommand_receives_its_arguments(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    (tmp_path / "sub_command_under_test.py").write_text("def main(arguments):\n    return len(arguments)\n")
    monkeypatch.syspath_prepend(str(tmp_path))
    monkeypatch.setitem(command.SUB_COMMANDS, "check", "sub_command_under_test")
    assert command.main(["check", "a", "b", "c"]) == 3


def test_server_fails_on_invalid_data_directory(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "file"
    file.write_text("")
    assert run_server("pyetcd", [f"--data-dir={file}/x"]) == 1
    assert f'"error":"open {file}/x: not a directory"' in capfd.readouterr().err
    for name in ("member", "proxy"):
        (tmp_path / "both" / name).mkdir(parents=True)
    assert run_server("pyetcd", [f"--data-dir={tmp_path}/both"]) == 1
    assert "invalid datadir; both member and proxy directories exist" in capfd.readouterr().err


def test_version_option_imports_no_large_libraries() -> None:
    """Test frameworks run ``--version`` before they start each server."""
    script = """
        import sys
        from pyetcd.cli.main import main
        main(["--version"])
        heavy = ("twisted", "rocksdict", "google", "prometheus_client", "yaml", "uvloop", "asyncio", "zope")
        print([name for name in heavy if name in sys.modules])
    """
    done = subprocess.run([sys.executable, "-c", textwrap.dedent(script)], capture_output=True, text=True, check=True)
    assert done.stdout.splitlines()[-1] == "[]"


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_shutdown_handler_runs_only_once_if_sigint_or_sigterm_is_sent_twice(number: signal.Signals) -> None:
    script = """
        import os, signal, sys
        from pyetcd.server.process.signals import exit_by_signal, go_name, on_stop_signals
        seen = []
        on_stop_signals(seen.append)
        number = int(sys.argv[1])
        os.kill(os.getpid(), number)
        os.kill(os.getpid(), number)
        print(len(seen), go_name(seen[0]), flush=True)
        exit_by_signal(seen[0])
    """
    done = subprocess.run(
        [sys.executable, "-c", textwrap.dedent(script), str(int(number))], capture_output=True, text=True, check=False
    )
    assert done.returncode == -number
    assert done.stdout == f"1 {'terminated' if number == signal.SIGTERM else 'interrupt'}\n"


def test_systemd_readiness_notification_is_sent_if_notify_socket_is_set(tmp_path: Path) -> None:
    address = str(tmp_path / "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(address)
        assert notify_ready(SILENT, {"NOTIFY_SOCKET": address})
        assert manager.recv(100) == b"READY=1"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        name = f"pyetcd-test-{os.getpid()}"
        manager.bind("\0" + name)
        assert notify_ready(SILENT, {"NOTIFY_SOCKET": "@" + name})
        assert manager.recv(100) == b"READY=1"
    assert not notify_ready(SILENT, {})
    assert not notify_ready(SILENT, {"NOTIFY_SOCKET": str(tmp_path / "nobody")})


@pytest.mark.parametrize("loop", ["uvloop", "asyncio"])
def test_stop_signal_wakes_an_idle_event_loop(loop: str) -> None:
    """As in the server, the event loop has no signal handlers of its own and is idle when the signal arrives."""
    script = """
        import sys
        from pyetcd.server.process.signals import exit_by_signal, on_stop_signals
        from pyetcd.transport.net.reactor.reactor import new_loop
        loop = new_loop(sys.argv[1])
        seen = []
        def stop(number):
            seen.append(number)
            loop.call_soon_threadsafe(loop.stop)
        on_stop_signals(stop)
        loop.call_soon(lambda: print("running", flush=True))
        loop.run_forever()
        print("stopped", flush=True)
        exit_by_signal(seen[0])
    """
    command = [sys.executable, "-c", textwrap.dedent(script), loop]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        assert server.stdout is not None and server.stdout.readline() == "running\n"
        server.send_signal(signal.SIGTERM)
        assert server.stdout.read() == "stopped\n"
        assert server.wait() == -signal.SIGTERM
