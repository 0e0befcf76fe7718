"""Every module that a command names exists.

The type checker does not read strings, Makefiles or documentation, so it cannot notice that a module was renamed.
"""

import re

from tests.repository.source_files import ROOT, modules, tracked

MODULE_IN_COMMAND = re.compile(
    r"""(?:-m"?,? +"?|(?:python_module|import_module)\(\s*")((?:pyetcd|tests|tools)\.[\w.]*\w)"""
)
COMPUTED_MODULE_NAME = re.compile(r'python_module\(\s*f"')
RUST_EXTENSION = "pyetcd.consensus.raft.raftcore"
TEXT_SUFFIXES = (".py", ".md", ".mk", ".toml", ".yml", "Makefile", "Dockerfile")


def texts():
    return {path: path.read_text() for path in tracked() if path.is_file() and path.name.endswith(TEXT_SUFFIXES)}


def test_every_module_named_in_a_command_exists():
    existing = {RUST_EXTENSION, *(name for _, name in modules())}
    for path in tracked():
        name = ".".join(path.relative_to(ROOT).with_suffix("").parts)
        existing.add(name.removesuffix(".__main__"))
    named = {(path, name) for path, text in texts().items() for name in MODULE_IN_COMMAND.findall(text)}
    assert len(named) > 50
    assert [f"{path}: {name}" for path, name in sorted(named) if name not in existing] == []


def test_module_names_for_child_processes_are_not_built_with_f_strings():
    """The test above cannot check a name that an f-string builds."""
    assert [name for path, name in modules() if COMPUTED_MODULE_NAME.search(path.read_text())] == []
