"""Detects an option value that has hidden the project's ``control_plane_isolation`` setting.

pytest chooses its configuration file before it knows any plugin's options, so it takes their values for test paths.
"""

import os
import shlex
from argparse import ArgumentParser
from collections.abc import Collection
from inspect import signature
from pathlib import Path
from typing import Any

import pytest

from .cluster_isolation import SETTING

_FALSE = ("false", "f", "no", "n", "off", "0")


def check_setting_is_not_hidden(config: pytest.Config, flags: Collection[str]) -> None:
    """Raise UsageError if this run, which is not isolated, would be isolated with ``=`` after each of ``flags``."""
    given = [*shlex.split(os.environ.get("PYTEST_ADDOPTS", "")), *map(str, config.invocation_params.args)]
    arguments: list[str] = []
    corrected = []
    for each in ArgumentParser(add_help=False, fromfile_prefix_chars="@").parse_known_args(given)[1]:
        if arguments and arguments[-1] in flags and os.path.exists(os.path.abspath(each.partition("::")[0])):
            corrected.append(f"{arguments.pop()}={each}")
        else:
            arguments.append(each)
    if not corrected:
        return
    advice = f"Use an equals sign: {shlex.join(corrected)}"
    try:
        file = _file_with_isolation(config, arguments)
    except (ImportError, AttributeError, TypeError):
        message = f"cannot check whether an option's value hides {SETTING} in pytest {pytest.__version__}. {advice}"
        config.issue_config_time_warning(pytest.PytestConfigWarning(message), stacklevel=2)
        return
    if file is not None and file != config.inipath:
        raise pytest.UsageError(
            f"pytest took an option's value for a test path, and therefore ignored {SETTING} in {file}. {advice}"
        )


def _file_with_isolation(config: pytest.Config, arguments: list[str]) -> Path | None:
    """Return the file that pytest chooses for ``arguments``, if it turns on the setting. No public API does this."""
    from _pytest.config.findpaths import determine_setup

    options, unknown = config._parser.parse_known_and_unknown_args(arguments)
    inputs: dict[str, Any] = {
        "inifile": options.inifilename,
        "args": [*options.file_or_dir, *unknown],
        "rootdir_cmd_arg": options.rootdir or None,
        "invocation_dir": config.invocation_params.dir,
        "override_ini": options.override_ini,
    }
    accepted = signature(determine_setup).parameters  # pytest 8 has no override_ini, and returns plain values.
    _, file, found, *_ = determine_setup(**{name: inputs[name] for name in inputs if name in accepted})
    settings: dict[str, Any] = {name: getattr(each, "value", each) for name, each in found.items()}
    if SETTING in str(added := settings.get("addopts", "")):
        added = shlex.split(added) if isinstance(added, str) else added
        options = config._parser.parse_known_args([*added, *arguments])
    settings.update(each.partition("=")[::2] for each in options.override_ini or ())
    return None if str(settings.get(SETTING, False)).strip().lower() in _FALSE else file
