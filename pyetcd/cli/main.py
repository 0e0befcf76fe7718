"""The entry point of the ``pyetcd`` command.

``pyetcd [FLAGS]`` starts the server, and ``pyetcd COMMAND`` runs the module of that command. This module must import
quickly, because test frameworks run ``etcd --version`` before they start each server.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Sequence
from importlib import import_module

from pyetcd.cli.command_table import SUB_COMMANDS
from pyetcd.cli.hide_secrets_from_ps import original_arguments

FAILED = 1
INTERRUPTED, BROKEN_PIPE = 130, 141  # The statuses that a shell reports after SIGINT and SIGPIPE.


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the server or a subcommand, and return the exit status."""
    argv = original_arguments() if arguments is None else list(arguments)
    try:
        if argv and argv[0] in SUB_COMMANDS:
            return _sub_command(argv[0], argv[1:])
        from pyetcd.cli.serve import run_server

        return run_server(sys.argv[0], argv, may_restart=arguments is None)
    except ImportError as error:
        if error.name != "rocksdict":
            raise
        print(f"pyetcd: {error}", file=sys.stderr)
        return FAILED


def _sub_command(name: str, arguments: list[str]) -> int:
    """Import and run a subcommand. An ``OSError`` is reported in one line instead of with a traceback."""
    from pyetcd.command_line.termination import keep_interrupts

    module = SUB_COMMANDS[name]
    try:
        with keep_interrupts():
            if not _installed(module):  # This imports the module's package, which can take a second.
                print(f"pyetcd: the {name} command is not included in this installation", file=sys.stderr)
                return FAILED
            run: Callable[[list[str]], int | None] = import_module(module).main
            status = run(arguments) or 0
        sys.stdout.flush()
        return status
    except BrokenPipeError:  # The reader, such as `head`, has closed the pipe.
        # Without this redirection, Python prints another error when it flushes standard output at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return BROKEN_PIPE
    except KeyboardInterrupt:
        return INTERRUPTED
    except OSError as error:
        from pyetcd.errors import sentence

        print(f"pyetcd {name}: {sentence(error)}", file=sys.stderr)
        return FAILED


def _installed(module: str) -> bool:
    from importlib.util import find_spec

    try:
        return find_spec(module) is not None
    except ModuleNotFoundError:  # The parent package is missing.
        return False


if __name__ == "__main__":
    sys.exit(main())
