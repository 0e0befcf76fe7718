"""tools/generate_proxy.py joins modules only if they behave the same as one file."""

import subprocess
import sys

import pytest

from tools import generate_proxy
from tools.generate_proxy import JoinError, join

FIRST = '"""First."""\n\nfrom __future__ import annotations\n\nfrom os import sep\n\nROOT = sep  # A comment.\n'


def test_joined_modules_run_and_keep_their_comments_and_the_last_docstring():
    text = join({"a": FIRST, "b": '"""Help."""\n\nimport os\n\nfrom .a import ROOT\n\nSAME = ROOT == os.sep\n'})
    exec(text, names := {})
    assert names["SAME"] and names["__doc__"] == "Help.\n" and "# A comment." in text


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ("ROOT = 1", "ROOT comes from both a.py and b.py"),
        ("def sep(): ...", "sep comes from both os and b.py"),
        ("from .a import ROOT as TOP", "without 'as'"),
        ("import os\nA = 1\nimport sys", "before an import"),
        ("A = 1\nimport sys", "before an import"),
        ("from .c import LATER", "precedes it"),
        ("from . import a", "precedes it"),
    ],
)
def test_module_that_would_change_its_meaning_is_refused(source, message):
    with pytest.raises(JoinError, match=message):
        join({"a": FIRST, "b": f'"""Second."""\n{source}\n'})


def test_check_fails_until_an_outdated_script_is_generated_again(tmp_path, monkeypatch):
    def run(*arguments):
        monkeypatch.setattr("sys.argv", ["generate_proxy", *arguments])
        return generate_proxy.main()

    assert run("--check") == 0
    monkeypatch.setattr(generate_proxy, "SCRIPT", tmp_path / "etcd_proxy.py")
    generate_proxy.SCRIPT.write_text("outdated")
    assert "python -m tools.generate_proxy" in run("--check")
    assert run() == run("--check") == 0


@pytest.mark.parametrize("arguments", [[], ["run"]])
def test_usage_error_of_the_script_has_no_color_codes_where_argparse_would_use_color(arguments, monkeypatch):
    monkeypatch.setenv("PYTHON_COLORS", "1")
    result = subprocess.run([sys.executable, generate_proxy.SCRIPT, *arguments], capture_output=True, text=True)
    assert result.stderr.startswith("usage: ") and "\x1b" not in result.stderr
