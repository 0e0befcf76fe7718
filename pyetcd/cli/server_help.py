"""The version, usage and help output of the top-level ``pyetcd`` command."""

from __future__ import annotations

from pyetcd.cli.command_table import SUMMARIES
from pyetcd.go_compat.flag_values import format_duration
from pyetcd.operations.config.flags import FLAGS, Flag, Support
from pyetcd.operations.config.urls import Url
from pyetcd.version import build_label, go_arch, go_os, runtime_label

USAGE = """Usage:
  pyetcd [FLAGS]              Start the server
  pyetcd COMMAND [ARGUMENTS]  Run a command
  pyetcd --help               List the commands and the server flags
  pyetcd --version            Print the version in etcd's format
"""
DESCRIPTION = """\
pyetcd is an etcd-compatible key-value store. Without a command, it starts a
server that accepts the flags of etcd."""
EXAMPLES = """\
  # Start a single node that listens on localhost:2379.
  pyetcd --data-dir demo.etcd

  # Back up a running cluster continuously.
  pyetcd backup run --from http://127.0.0.1:2379 etcd-backup"""
FLAGS_INTRODUCTION = """\
Server flags:
  Each flag is followed by its default value. You can also set a flag with an
  environment variable, such as ETCD_DATA_DIR for --data-dir. Durations need a
  unit, as in 500ms, 10s or 1h30m. Lists are separated by commas. To turn off a
  Boolean flag, write --flag=false.
"""
HELP_FOOTER = "\nRun 'pyetcd help' for a short list of the main uses and the commands.\n"
OTHER_GROUP = "Other"
"""The heading for flags that have no group in etcd's help."""


def version_text(release: str) -> str:
    """Return the four lines that ``etcd --version`` prints. Test frameworks parse the first line."""
    return (
        f"etcd Version: {release}\nGit SHA: {build_label()}\n"
        f"Go Version: {runtime_label()}\nGo OS/Arch: {go_os()}/{go_arch()}\n"
    )


def overview_text() -> str:
    """Return the part of the help between the usage and the server flags: description, commands and examples."""
    commands = "".join(f"  {name:<13}{summary}\n" for name, summary in SUMMARIES.items())
    details = "Run 'pyetcd help COMMAND' for details."
    return f"{DESCRIPTION}\n\nCommands:\n{commands}\n{details}\n\nExamples:\n{EXAMPLES}\n\n"


def help_text() -> str:
    """Return the help of the server flags, in the layout that etcd uses."""
    from pyetcd.command_line.parser import TEXT_WIDTH, wrap

    lines = []
    for group, flags in flag_groups().items():
        lines += ["", f"{group}:"]
        for flag in flags:
            lines.append(f"  --{flag.name} '{format_default(flag)}'")
            lines += [f"    {line}" for line in wrap(flag_description(flag), TEXT_WIDTH - 4).splitlines()]
    return FLAGS_INTRODUCTION + "\n".join(lines) + "\n"


def flag_groups() -> dict[str, list[Flag]]:
    """Return the documented server flags by heading. The obsolete flags that etcd ignores are omitted."""
    groups: dict[str, list[Flag]] = {}
    for flag in FLAGS.values():
        if flag.support is not Support.IGNORED:
            groups.setdefault(flag.group or OTHER_GROUP, []).append(flag)
    return groups


def flag_description(flag: Flag) -> str:
    """Return the help of a flag, with a note if the flag has no effect in pyetcd."""
    return flag.help + (" Accepted for compatibility, with no effect." if flag.support is Support.ACCEPTED else "")


def format_default(flag: Flag) -> str:
    """Return the default value of a flag as the help prints it."""
    if flag.default_text is not None:
        return flag.default_text
    value = flag.default
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, float):
        return format_duration(value)
    if isinstance(value, tuple):
        return ",".join(str(item) if isinstance(item, Url) else item for item in value)
    return str(value)
