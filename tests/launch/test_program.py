"""A server behind a wrapper script ends together with the script."""

import os
import time

import pytest

from pyetcd.launch import watchdog
from pyetcd.launch.program import Program


class Wrapped(Program):
    def arguments(self):
        return ["sh", "-c", f"sh -c '{self.command[0]}; echo $$; exec sleep 300'; exit 1"]

    def is_ready(self):
        return self.log_text().endswith("\n")


ENDINGS = {
    "kill": Program.kill,
    "stop": lambda program: program.stop(0.1),
    "close after the wrapper has exited": lambda each: (each.process.kill(), each.process.wait(), each.close()),
}


@pytest.mark.parametrize("setup", ["true", 'trap "" TERM'])
@pytest.mark.parametrize("ending", ENDINGS)
def test_server_behind_a_wrapper_has_exited_when_the_method_returns(ending, setup, tmp_path):
    with Wrapped([setup], tmp_path, ()) as program:
        server = int(program.log_text())
        assert server != program.pid and watchdog.running(server)
        ENDINGS[ending](program)
        assert not watchdog.running(server)


@pytest.mark.parametrize("ending", ["kill", "stop"])
def test_wrapper_cannot_start_its_server_between_the_search_and_the_signal(ending, tmp_path, monkeypatch):
    os.mkfifo(gate := tmp_path / "gate")
    program, search = Wrapped(["true"], tmp_path, ()), watchdog.with_descendants
    script = f"read line < {gate}; {program.arguments()[2]}"
    program.arguments = lambda: ["sh", "-c", script]

    def search_and_release_wrapper(processes):
        found = search(processes)
        pipe.write(b"\n")
        time.sleep(0.2)
        return found

    monkeypatch.setattr(watchdog, "with_descendants", search_and_release_wrapper)
    with gate.open("r+b", buffering=0) as pipe:
        program.launch()
        ENDINGS[ending](program)
    assert program.log_text() == ""
