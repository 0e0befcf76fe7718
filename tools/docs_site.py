"""MkDocs hooks for ``make docs``.

The Markdown files stay readable in a clone. These hooks add what only the site needs: the command and flag references,
which are generated from the help texts, and the pages that are stored outside ``docs/``.
"""

from __future__ import annotations

import argparse
import os
import posixpath
import re
from collections.abc import Iterator, Sequence
from contextlib import redirect_stdout, suppress
from io import StringIO
from itertools import groupby
from pathlib import Path
from typing import Any
from unittest.mock import patch

from pyetcd.cli.main import main
from pyetcd.cli.sub_commands import SUB_COMMANDS
from pyetcd.cli.texts import _shown as shown_default
from pyetcd.operations.config.flags import FLAGS, Flag, Support

ROOT = Path(__file__).resolve().parent.parent
PROJECT_PAGES = {
    "ARCHITECTURE.md": "project/architecture.md",
    "CONTRIBUTING.md": "project/contributing.md",
    "SECURITY.md": "project/security-policy.md",
    "CHANGELOG.md": "project/changelog.md",
    "conformance/README.md": "project/conformance-suite.md",
    "compat/README.md": "project/client-tests.md",
}
"""Maps the repository path of each page outside ``docs/`` to its path on the site."""
RELATIVE_LINK = re.compile(r"\[(?P<text>[^\]]*)\]\((?!\w+:)(?P<path>[^)#\s]+)(?P<anchor>#[^)\s]+)?\)")
PLACEHOLDER = re.compile(r"<!-- generated: ([\w-]+) -->")


def on_files(files: Any, config: Any) -> None:
    """Add the pages that are stored outside ``docs/``."""
    from mkdocs.structure.files import File  # type: ignore[import-not-found,unused-ignore]

    for source, page in PROJECT_PAGES.items():
        files.append(File.generated(config, page, abs_src_path=str(ROOT / source)))


def on_page_markdown(markdown: str, page: Any, **_: Any) -> str:
    """Adapt the links of a page to the site, and fill in its generated section."""
    generators = {"commands": command_reference, "server-flags": flag_reference}
    return PLACEHOLDER.sub(lambda found: generators[found[1]](), with_site_links(markdown, page.file.src_uri))


def with_site_links(markdown: str, page: str) -> str:
    """Rewrite the relative links of a site page. A link to a file that is not on the site becomes plain text."""
    source = next((path for path, site_path in PROJECT_PAGES.items() if site_path == page), f"docs/{page}")

    def rewrite(link: re.Match[str]) -> str:
        target = posixpath.normpath(posixpath.join(posixpath.dirname(source), link["path"]))
        if target not in PROJECT_PAGES and not target.startswith("docs/"):
            return link["text"]
        site_path = PROJECT_PAGES.get(target, target.removeprefix("docs/"))
        relative = posixpath.relpath(site_path, posixpath.dirname(page) or ".")
        return f"[{link['text']}]({relative}{link['anchor'] or ''})"

    return RELATIVE_LINK.sub(rewrite, markdown)


def command_reference() -> str:
    """Return a Markdown section with the help text of each command and subcommand."""
    return "\n".join(section for name in sorted(SUB_COMMANDS) for section in _command_sections([name]))


def _command_sections(command: Sequence[str]) -> Iterator[str]:
    text, parser = _help(command)
    yield f"{'#' * (len(command) + 2)} pyetcd {' '.join(command)}\n\n```text\n{text}```\n"
    for name in _subcommands(parser):
        yield from _command_sections([*command, name])


def _help(command: Sequence[str]) -> tuple[str, argparse.ArgumentParser]:
    """Run a command with ``--help``, and return its output and the parser that printed the output."""
    output = StringIO()
    original = argparse.ArgumentParser.print_help
    with (
        patch.object(argparse.ArgumentParser, "print_help", autospec=True, side_effect=original) as print_help,
        patch.dict(os.environ, COLUMNS="100", NO_COLOR="1"),
        redirect_stdout(output),
        suppress(SystemExit),
    ):
        main([*command, "--help"])
    return output.getvalue(), print_help.call_args.args[0]


def _subcommands(parser: argparse.ArgumentParser) -> list[str]:
    """Return the names of a parser's subcommands, without their aliases."""
    names: dict[argparse.ArgumentParser, str] = {}
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, subparser in action.choices.items():
                names.setdefault(subparser, name)
    return list(names.values())


def flag_reference() -> str:
    """Return a Markdown table for each group of server flags."""
    lines = []
    flags = [flag for flag in FLAGS.values() if flag.status is not Support.IGNORED]
    for group, members in groupby(flags, key=lambda flag: flag.group):
        lines += [f"## {group}", "", "| Flag | Default | Description |", "| --- | --- | --- |"]
        lines += [*map(_flag_row, members), ""]
    return "\n".join(lines)


def _flag_row(flag: Flag) -> str:
    default = shown_default(flag)
    note = " Accepted for compatibility, with no effect." if flag.status is Support.ACCEPTED else ""
    description = flag.help.replace("|", "\\|").replace("<", "&lt;")
    return f"| `--{flag.name}` | {f'`{default}`' if default else 'None'} | {description}{note} |"
