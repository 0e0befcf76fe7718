"""A command may begin with a path that has spaces, quoted or not."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest

from pyetcd.launch.split_command_line import split_command


@pytest.mark.parametrize("folder", ["plain", "my  programs", "o'brien"])
@pytest.mark.parametrize("written", [str, shlex.quote])
def test_binary_path_with_spaces_or_quotes_is_not_split(tmp_path: Path, folder: str, written) -> None:
    program = tmp_path / folder / "etcd"
    program.parent.mkdir()
    program.touch()
    assert split_command(written(str(program))) == [str(program)]
    assert split_command(f"{written(str(program))} --name 'a b'") == [str(program), "--name", "a b"]


def test_command_is_split_by_shell_rules_if_it_is_not_the_path_of_an_existing_file() -> None:
    assert split_command("/bin/sh /bin/sh 'a b'") == ["/bin/sh", "/bin/sh", "a b"]
    assert split_command("/no such/etcd") == ["/no", "such/etcd"]
    assert split_command("") == []
