"""The line protocol between the runner and the client programs, and how their results are compared."""

from __future__ import annotations

import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from pyetcd.compat.client_config import DirectoryClient
from pyetcd.compat.client_process import run_program
from pyetcd.compat.report import Report, write_html, write_json
from pyetcd.compat.result_types import Cell, NotRun, Row, Target, Transcript, Verdict, compare_transcripts
from pyetcd.compat.runner import Commands, run_client
from pyetcd.compat.server_launcher import read_version


@dataclass
class Program:
    """A client whose test program is a string of Python code."""

    text: str
    seconds: float = 20
    name: str = "program"
    title: str = "A <program>"
    features: tuple[str, ...] = ("kv", "watch")
    flags: tuple[str, ...] = ()
    known_differences: dict[str, str] = field(default_factory=dict)
    fast: bool = True
    measured: bool = False

    def prepare(self) -> None:
        return

    def run(self, target: Target) -> Transcript:
        return run_program([sys.executable, "-c", self.text], {}, target, [], self.seconds)


def run_script(folder: Path, text: str, seconds: float = 20, restart: Callable[[], None] = lambda: None) -> Transcript:
    return Program(text, seconds).run(Target("ours", "127.0.0.1:4711", restart, folder))


def test_runner_parses_results_and_measurements_from_client_output(
    tmp_path: Path,
) -> None:
    """The runner replaces the endpoint and the directory with placeholders."""
    text = (
        "import os\nprint('kv: at', os.environ['COMPAT_ENDPOINT'])\nprint('noise')\n"
        "print('kv: in', os.getcwd())\nprint('!measure puts/s 12.5')"
    )
    found = run_script(tmp_path, text)
    assert found.lines_for("kv") == ("at SERVER", "in FOLDER")
    assert (found.failure, found.measures) == ("", {"puts/s": 12.5})


def test_client_program_can_request_a_server_restart(tmp_path: Path) -> None:
    restarts: list[None] = []
    found = run_script(
        tmp_path, "print('!restart', flush=True)\nprint('kv:', input())", restart=lambda: restarts.append(None)
    )
    assert (found.lines_for("kv"), len(restarts)) == (("restarted",), 1)


def test_result_gives_the_reason_if_a_client_program_fails_or_hangs_or_is_skipped(tmp_path: Path) -> None:
    assert run_script(tmp_path, "print('kv: 1'); raise SystemExit('broken')").failure == "exit status 1 | broken"
    assert run_script(
        tmp_path, "import time; print('kv: 1', flush=True); time.sleep(60)", seconds=1
    ).failure.startswith("timed out after 1 s")
    with pytest.raises(NotRun, match="no compiler"):
        run_script(tmp_path, "import sys; print('no compiler', file=sys.stderr); sys.exit(77)")


def test_interrupted_run_lets_the_client_program_clean_up(tmp_path: Path) -> None:
    def interrupt() -> None:
        raise KeyboardInterrupt

    # The program polls, because Python can miss a signal that arrives just before a blocking read.
    text = (
        "import os, signal, time\nsignal.signal(signal.SIGTERM, signal.default_int_handler)\n"
        "try:\n    print('!restart', flush=True)\n    while True: time.sleep(0.01)\nfinally:\n    os.mkdir('cleaned')"
    )
    with pytest.raises(KeyboardInterrupt):
        run_script(tmp_path, text, restart=interrupt)
    assert (tmp_path / "cleaned").exists()


def lines(*texts: str, failure: str = "") -> Transcript:
    from pyetcd.compat.result_types import Line

    return Transcript(tuple(Line(*text.split(": ", 1)) for text in texts), failure)


def verdicts(official: Transcript, ours: Transcript) -> dict[str, Verdict]:
    return {cell.feature: cell.verdict for cell in compare_transcripts(Program(""), official, ours)}


def test_client_feature_passes_only_if_its_output_is_the_same_on_both_servers() -> None:
    """A feature that is missing or broken on both servers is reported as not run."""
    same, different, not_run = Verdict.SAME, Verdict.DIFFERENT, Verdict.NOT_RUN
    assert verdicts(lines("kv: 1", "watch: 2"), lines("kv: 1", "watch: 2")) == {"kv": same, "watch": same}
    assert verdicts(lines("kv: 1", "watch: 2"), lines("kv: 1")) == {"kv": same, "watch": different}
    assert verdicts(lines("kv: 1"), lines("kv: 1")) == {"kv": same, "watch": not_run}
    broken = lines("kv: 1", "watch: !broken TypeError")
    assert verdicts(broken, broken) == {"kv": same, "watch": not_run}
    assert verdicts(lines("kv: 1"), lines("kv: 1", failure="exit status 1"))["exit"] is different
    assert verdicts(lines("kv: 1"), Transcript((), "the server did not start"))["kv"] is different


def test_exit_code_distinguishes_matching_results_from_different_results_and_missing_results() -> None:
    """The test also checks that the HTML report escapes client output."""

    def report(official: Transcript, ours: Transcript) -> Report:
        return Report(
            "3.7.1", "3.7.1", (Row("program", "A <program>", compare_transcripts(Program(""), official, ours)),)
        )

    assert report(lines("kv: <1>"), lines("kv: <1>")).exit_code() == 0
    assert report(lines("kv: 1"), lines("kv: 2")).exit_code() == 1
    assert report(lines(), lines()).exit_code() == 2
    page = write_html(report(lines("kv: <b>"), lines("kv: &")))
    assert "A &lt;program&gt;" in page and "&lt;b&gt;" in page and "<b>" not in page and "not run" in page
    assert '"verdict": "different"' in write_json(report(lines("kv: 1"), lines("kv: 2")))


def test_client_program_is_reported_as_not_run_if_upstream_etcd_cannot_start() -> None:
    ends = f"{sys.executable} -c 'raise SystemExit(3)'"
    row = run_client(Program("print('kv: 1')"), Commands(ends, ends, Path()))
    assert not row.ran and "exited with 3" in row.cells[0].note


def test_unknown_key_in_client_toml_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "client.toml").write_text('title = "x"\nfeatures = []\nspeed = 3\n')
    with pytest.raises(ValueError, match="speed"):
        DirectoryClient(tmp_path)


def test_reading_the_server_version_fails_if_the_server_command_has_an_unclosed_quote():
    with pytest.raises(NotRun, match="No closing quotation"):
        read_version('etcd --name "a')


@pytest.mark.parametrize(("other", "statuses"), [({}, (0, 0)), ({"ran": False}, (0, 2)), ({"ours": ("x",)}, (1, 1))])
def test_feature_that_did_not_run_fails_the_run_only_with_require_all(other, statuses):
    report = Report("3.7.1", "3.7.1", (Row("a", "A", (Cell("a", "kv"), Cell("a", "watch", **other))),))
    assert (report.exit_code(), report.exit_code(require_all=True)) == statuses
