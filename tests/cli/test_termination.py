"""A signal stops a command even if its handler runs inside a finalizer, whose exceptions Python discards."""

import signal
import subprocess
import sys

import pytest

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
