"""Run the shell examples of the README, the home page and the tutorial in their documented order."""

import re

import pytest

from pyetcd.testing import Etcd
from tests.doc_pages import blocks
from tests.docs.shell import commands, run_on_free_ports, url_flags, with_relaxed_limits
from tests.upstream_tools import require_tool

README, TUTORIAL = "../README.md", "getting-started/tutorial.md"


def with_pauses(script):
    """Wait for the messages that the pages tell a reader to wait for."""
    require_tool("etcdctl")
    for command, message in (("backup run", "safe until"), ("migrate --from", "mirror follows")):
        log = command.replace(" ", "")
        wait = rf'\1 >{log} 2>&1 & until grep -qs "{message}" {log}; do sleep 0.1; done'
        script = re.sub(rf"(?m)^(pyetcd {command} .*) &$", wait, script)
    return re.sub(r"(?m)^pyetcd backup history .*", r"until \g<0> | grep before; do sleep 0.1; done", script)


@pytest.mark.all
def test_readme_shell_examples_succeed(tmp_path):
    script = "".join(block for block in blocks(README, "sh") if not block.startswith(("make ", "sh tools/")))
    mirror_urls = " ".join(url_flags("http://127.0.0.1:4379"))
    script = script.replace("new.etcd", f"new.etcd {mirror_urls}")
    script = with_relaxed_limits("rollback", with_relaxed_limits("cutover", script))
    output = run_on_free_ports(with_pauses(script), tmp_path)
    assert output.startswith("OK\ngreeting\nhello\n") and "\ngreeting\nmoved\n" in output
    assert (tmp_path / "report.html").exists()


@pytest.mark.all
def test_tutorial_recovers_the_deleted_key_and_keeps_the_newer_value(tmp_path):
    output = run_on_free_ports("exec 2>&1\n" + with_pauses(commands(TUTORIAL)), tmp_path)
    assert [text for text in blocks(TUTORIAL, "text") if text not in output] == [], output


def test_home_page_examples_succeed(tmp_path):
    assert run_on_free_ports(with_pauses(commands("index.md")), tmp_path) == "OK\ngreeting\nhello\n"
    names = {}
    exec(*blocks("index.md", "python"), names)
    with Etcd() as etcd:
        names["test_session_expires"](etcd)
