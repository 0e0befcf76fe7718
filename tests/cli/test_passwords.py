"""Commands read credentials from options, environment variables, a file or a prompt."""

from __future__ import annotations

import os
import pty
import subprocess
import sys
from argparse import ArgumentParser
from collections.abc import Mapping
from pathlib import Path

import pytest

from pyetcd.command_line.passwords import CredentialsError, UserCredentials, add_credential_flags, read_credentials

NOBODY: Mapping[str, str] = {}
FROM_THE_ENVIRONMENT = {"ETCDCTL_USER": "alice", "ETCDCTL_PASSWORD": "word"}


def given(*argv: str, environ: Mapping[str, str] = NOBODY, prefix: str = "") -> UserCredentials:
    parser = ArgumentParser()
    add_credential_flags(parser, prefix)
    return read_credentials(parser.parse_args(argv), prefix, environ)


@pytest.mark.parametrize(
    ("words", "environ", "login"),
    [
        ([], NOBODY, ("", "")),
        (["--user=root:a:b"], NOBODY, ("root", "a:b")),
        (["--user=root", "--password=word"], NOBODY, ("root", "word")),
        (["--user=root:a", "--password=word"], NOBODY, ("root:a", "word")),
        ([], FROM_THE_ENVIRONMENT, ("alice", "word")),
        ([], {"ETCDCTL_USER": "alice:word"}, ("alice", "word")),
        (["--user=root"], {"ETCDCTL_PASSWORD": "word"}, ("root", "word")),
        (["--user=root:mine"], FROM_THE_ENVIRONMENT, ("root", "mine")),
        (["--password=mine"], FROM_THE_ENVIRONMENT, ("alice", "mine")),
        ([], {"ETCDCTL_PASSWORD": "word"}, ("", "")),
    ],
)
def test_credentials_are_read_from_flags_and_environment_as_in_etcdctl(
    words: list[str], environ: Mapping[str, str], login: tuple[str, str]
) -> None:
    assert given(*words, environ=environ) == login


def test_target_cluster_credentials_are_not_read_from_etcdctl_environment_variables() -> None:
    """The credentials come from the --to-user option."""
    assert given("--to-user=root:there", environ=FROM_THE_ENVIRONMENT, prefix="to-") == ("root", "there")
    assert given(environ=FROM_THE_ENVIRONMENT, prefix="to-") == ("", "")


@pytest.mark.parametrize("content", [b"word", b"word\n", b"word\r\n", b"\xef\xbb\xbfword\r\n", b"word\n\n"])
def test_byte_order_mark_and_trailing_newlines_in_a_password_file_are_ignored(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "password").write_bytes(content)
    assert given("--user=root", f"--password-file={tmp_path / 'password'}") == ("root", "word")


@pytest.mark.parametrize("content", [b"", b"\n", b"one\ntwo\n", "word".encode("utf-16")])
def test_invalid_password_file_is_reported_by_path(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "password").write_bytes(content)
    with pytest.raises(CredentialsError, match=str(tmp_path / "password")):
        given("--user=root", f"--password-file={tmp_path / 'password'}")


def test_spaces_in_a_password_file_are_part_of_the_password(tmp_path: Path) -> None:
    (tmp_path / "password").write_text(" a b \n")
    assert given("--user=root", f"--password-file={tmp_path / 'password'}").password == " a b "


def test_password_and_password_file_together_are_rejected(tmp_path: Path) -> None:
    with pytest.raises(CredentialsError, match="cannot use both --password and --password-file"):
        given("--user=root", "--password=word", f"--password-file={tmp_path}")


def test_missing_password_error_says_how_to_supply_a_password_without_a_terminal(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with open(os.devnull) as nothing:
        monkeypatch.setattr(sys, "stdin", nothing)
        with pytest.raises(CredentialsError, match="--password-file or set ETCDCTL_PASSWORD"):
            given("--user=root")


QUESTION = """
from argparse import Namespace
from pyetcd.command_line.passwords import read_credentials as read
print("got", read(Namespace(user="root", password="", password_file=""), environ={}).password[::-1])
"""


def test_password_prompt_does_not_echo() -> None:
    terminal, end = pty.openpty()
    ask = (sys.executable, "-c", QUESTION)
    with subprocess.Popen(ask, stdin=end, stdout=end, stderr=end, start_new_session=True) as process:
        read_until(terminal, b"): ")
        os.write(terminal, b"word\n")
        assert b"word" not in read_until(terminal, b"drow")
    assert process.returncode == 0
    os.close(terminal)
    os.close(end)


def read_until(terminal: int, text: bytes) -> bytes:
    shown = b""
    while text not in shown:
        shown += os.read(terminal, 1000)
    return shown
