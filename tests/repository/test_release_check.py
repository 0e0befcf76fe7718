"""`make release-check` reports a stage as passed only if the stage ran successfully, and names its commit."""

import re
import shutil
import subprocess
import sys

import pytest

from tests.repository.test_first_make import write_programs
from tests.upstream_tools import ROOT
from tools.release_check import STAGES

MAKE = """echo "$PYETCD_REQUIRE_TOOLS $*$MIXED"
case $* in upstream* | *=1300) exit 2 ;; soak) kill -INT $PPID ;; upgrade) echo more >>page.md ;; esac"""


def commit(directory):
    identity = ["-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"]
    subprocess.run(["git", *identity, "commit", "-qm", "test", "--allow-empty"], cwd=directory, check=True)


@pytest.fixture
def check(tmp_path):
    """Return a function that runs the tool with a stand-in for make, and returns the status and the stages that ran."""
    path = write_programs(tmp_path, {"make": MAKE, "go": "", "cargo": "", "git": f'exec {shutil.which("git")} "$@"'})
    (tmp_path / ".gitignore").write_text("/.gitignore\n/build\n/programs\n")
    subprocess.run(["git", "init", "-q"], cwd=tmp_path, check=True)
    (tmp_path / "page.md").touch()
    subprocess.run(["git", "add", "page.md"], cwd=tmp_path, check=True)
    commit(tmp_path)

    def run(*arguments, **variables):
        command = [sys.executable, ROOT / "tools/release_check.py", *arguments]
        done = subprocess.run(command, cwd=tmp_path, env={"PATH": path} | variables, capture_output=True, text=True)
        run.output = done.stdout
        found = re.findall(r"^([a-z][a-z0-9-]*) +(passed|failed|not run)", done.stdout, re.MULTILINE)
        rows = {name: ", ".join(outcome for each, outcome in found if each == name) for name, _ in found}
        assert list(rows) == list(STAGES), done.stdout + done.stderr
        return done.returncode, {name: outcome for name, outcome in rows.items() if outcome != "not run"}

    return run


def test_failed_stage_fails_the_check_and_later_stages_still_run(check, tmp_path):
    assert check("--seed=7", "upstream", "duel") == (1, {"upstream": "failed", "duel": "passed"})
    assert (tmp_path / "build/release-check/duel.log").read_text() == "1 duel DUEL_SEED=700\n"


def test_stage_with_a_missing_program_is_not_run_and_fails_the_check(check):
    assert check("exploration") == (1, {})


def test_interrupted_check_reports_the_remaining_stages_as_not_run(check):
    assert check("duel", "soak", "mixed") == (130, {"duel": "passed"})


def test_earlier_results_are_hidden_while_files_are_uncommitted(check, tmp_path):
    check("duel")
    assert check("mixed") == (0, {"duel": "passed", "mixed": "passed"})
    (tmp_path / "new.py").touch()
    assert check("fuzz") == (0, {"fuzz": "passed"})


def test_each_stage_shows_the_newest_commit_of_the_branch_that_it_has_tested(check, tmp_path):
    def git(*arguments):
        return subprocess.check_output(["git", *arguments], cwd=tmp_path, text=True)

    check("--seed=13", "duel", "mixed")
    commit(tmp_path)
    assert check("duel") == (0, {"duel": "passed", "mixed": "passed"})
    commits = re.findall(r"^(?:duel|mixed) +passed +(\w+)", check.output, re.MULTILINE)
    assert commits == [each[:8] for each in git("rev-list", "HEAD").split()]
    assert "Stages from earlier commits: 1." in check.output
    git("reset", "--hard", "HEAD~")
    assert check("fuzz") == (0, {"duel": "failed", "mixed": "passed", "fuzz": "passed"})


def test_failed_seed_keeps_its_row_and_its_log_after_another_seed_passes(check, tmp_path):
    assert check("--seed=13", "duel") == (1, {"duel": "failed"})
    assert check("--seed=14", "duel") == (0, {"duel": "failed, passed"})
    (log,) = tmp_path.glob("build/release-check/*/duel-1.log")
    assert "DUEL_SEED=1300" in log.read_text()


def test_run_with_an_untracked_file_keeps_its_failures_but_not_its_passes(check, tmp_path):
    (tmp_path / "output.log").touch()
    assert check("--seed=13", "duel", "mixed") == (1, {"duel": "failed", "mixed": "passed"})
    (tmp_path / "output.log").unlink()
    assert check("duel") == (0, {"duel": "failed, passed"})


@pytest.mark.parametrize("uncommitted", ["", "an earlier edit"])
def test_stage_that_changes_a_tracked_file_fails_and_ends_the_check(check, tmp_path, uncommitted):
    (tmp_path / "page.md").write_text(uncommitted)
    assert check("duel", "upgrade", "fuzz") == (1, {"duel": "passed", "upgrade": "failed"})


def test_environment_cannot_narrow_a_stage(check, tmp_path):
    check("mixed", MIXED="--only 3.6")
    assert (tmp_path / "build/release-check/mixed.log").read_text() == "1 mixed\n"


def test_every_stage_is_a_make_target():
    done = subprocess.run(["make", "--dry-run", *STAGES], cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
