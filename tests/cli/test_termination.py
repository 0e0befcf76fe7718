"""A signal stops a command after its cleanup, even if its handler runs inside a finalizer."""

import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from pyetcd.cli import snapshot
from tests.cli.test_snapshot_save import crashed_member

COMMAND = """
import gc, os, signal, sys, threading, weakref
from pyetcd.cli import main, version
from pyetcd.command_line.termination import exit_on_termination

class Finalized:
    def __init__(self, action):
        self.action = action

    def __del__(self):
        self.action()

def send():
    signal.raise_signal({number})

def say(text):
    os.write(1, text.encode() + b" ")

def drop_in_a_cycle(*objects):
    cycle = list(objects)
    cycle.append(cycle)

def run(_):
    signal.signal(signal.SIGINT, signal.default_int_handler)
    exit_on_termination()
    gc.disable()
    try:
        {statement}; os.write(1, b"continued ")
    finally:
        say("cleaned")

version.main = run
status = main.main(["version"])
assert sys.gettrace() is None and sys.unraisablehook is sys.__unraisablehook__
sys.exit(status)
"""


def run(statement, number=signal.SIGINT):
    program = COMMAND.format(statement=statement, number=int(number))
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    return done.returncode, done.stdout.split(), done.stderr


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
@pytest.mark.parametrize(
    "statement",
    [
        "send()",
        "Finalized(send)",
        "target = set(); reference = weakref.ref(target, lambda _: send()); del target",
        "Finalized(lambda: Finalized(send) and None)",
    ],
    ids=["no finalizer", "__del__", "weakref callback", "nested finalizers"],
)
def test_signal_stops_the_command_after_its_cleanup_without_a_traceback(statement, number):
    assert run(statement, number) == (128 + number, ["cleaned"], "")


def test_signal_during_a_garbage_collection_lets_the_other_finalizers_run():
    statement = "drop_in_a_cycle(Finalized(send), Finalized(lambda: say('finalized'))); gc.collect()"
    assert run(statement) == (130, ["finalized", "cleaned"], "")


@pytest.mark.parametrize(
    ("statement", "name"),
    [
        ("Finalized(lambda: 1 / 0)", "ZeroDivisionError"),
        ("thread = threading.Thread(target=Finalized, args=[sys.exit]); thread.start(); thread.join()", "SystemExit"),
    ],
    ids=["main thread", "other thread"],
)
def test_finalizer_that_fails_without_a_signal_is_reported_and_does_not_stop_the_command(statement, name):
    status, output, errors = run(statement)
    assert (status, output) == (0, ["continued", "cleaned"]) and name in errors


@pytest.mark.parametrize("statement", ["send()", "weakref.finalize(Target(), send)"])
def test_ctrl_c_during_the_import_of_a_commands_package_stops_it_without_a_traceback(statement, tmp_path):
    (package := tmp_path / "commands").mkdir()
    (package / "__init__.py").write_text(
        f"import signal, weakref\nclass Target: pass\nsend = lambda: signal.raise_signal(signal.SIGINT)\n{statement}"
    )
    (package / "version.py").write_text("main = print")
    program = (
        "import signal, sys; from pyetcd.cli.main import SUB_COMMANDS, main;"
        "signal.signal(signal.SIGINT, signal.default_int_handler);"
        f"sys.path.append({str(tmp_path)!r}); SUB_COMMANDS['version'] = 'commands.version'; sys.exit(main(['version']))"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert (done.returncode, done.stdout, done.stderr) == (130, "", "")


TERMINATED_WHILE_WRITING = """
import os, signal, sys
from pathlib import Path
from pyetcd.cli.main import main

def terminate(frame, event, _):
    if event == "call" and "pyetcd" in frame.f_globals["__name__"] and any(Path(os.environ["TMPDIR"]).glob("*/*")):
        sys.setprofile(None)
        signal.raise_signal(signal.SIGTERM)

def wait_for_directory(event, arguments):
    if event == "os.mkdir" and not started and str(arguments[0]).startswith(os.environ["TMPDIR"]):
        started.append(True)
        sys.setprofile(terminate)

started = []
sys.addaudithook(wait_for_directory)
sys.exit(main(sys.argv[1:]))
"""


@pytest.mark.all
@pytest.mark.parametrize(
    "command",
    [
        "snapshot save --data-dir {member} {scratch}/new.db",
        "snapshot restore {snapshot} --data-dir {scratch}/restored",
        "check {member}",
    ],
)
def test_sigterm_leaves_no_copy_of_the_data(command, tmp_path):
    paths = {name: tmp_path / name for name in ("member", "snapshot", "scratch")}
    assert snapshot.main(["save", f"--data-dir={crashed_member(paths['member'])}", str(paths["snapshot"])]) == 0
    paths["scratch"].mkdir()
    done = subprocess.run(
        [sys.executable, "-c", TERMINATED_WHILE_WRITING, *(word.format(**paths) for word in command.split())],
        env={**os.environ, "TMPDIR": str(paths["scratch"])},
        capture_output=True,
        text=True,
    )
    assert (list(paths["scratch"].iterdir()), done.returncode, done.stderr) == ([], 128 + signal.SIGTERM, "")


def test_snapshot_command_works_outside_the_main_thread(tmp_path):
    arguments = ["save", f"--data-dir={crashed_member(tmp_path / 'member')}", str(tmp_path / "new.db")]
    with ThreadPoolExecutor(1) as thread:
        assert thread.submit(snapshot.main, arguments).result() == 0
