"""The hooks that generate parts of the documentation site. ``make docs`` checks the complete site."""

from __future__ import annotations

import pytest

from pyetcd.cli.command_table import SUB_COMMANDS
from tools.docs_site import command_pages, flag_reference, with_site_links


def test_command_reference_includes_every_command_and_nested_subcommands() -> None:
    pages = command_pages()
    assert [name for name in SUB_COMMANDS if f"commands/{name}.md" not in pages] == []
    assert "(migrate-replace-start.md)" in pages["commands/migrate.md"]
    nested = pages["commands/migrate-replace-start.md"]
    assert "--new NAME=CLIENT_URL,PEER_URL" in nested and 'id="pyetcd-migrate-replace-start-new"' in nested


def test_flag_reference_shows_defaults_and_omits_ignored_flags() -> None:
    reference = flag_reference()
    assert "Default: http://localhost:2379" in reference.partition('id="flag-listen-client-urls"')[2].splitlines()[0]
    assert "--cluster-active-size" not in reference


@pytest.mark.parametrize(
    ("page", "link", "expected"),
    [
        ("guides/tls.md", "[a](../reference/cli.md#commands)", "[a](../reference/cli.md#commands)"),
        ("guides/tls.md", "[a](https://etcd.io)", "[a](https://etcd.io)"),
        ("guides/tls.md", "[a](../../CHANGELOG.md)", "[a](../project/changelog.md)"),
        ("project/architecture.md", "[a](docs/guides/tls.md#x)", "[a](../guides/tls.md#x)"),
        ("protocol/files.md", "[raft.proto](../../protos/etcd/raft.proto)", "raft.proto"),
    ],
)
def test_link_to_a_repository_file_points_to_the_matching_site_page(page: str, link: str, expected: str) -> None:
    """The link becomes plain text if the file has no site page."""
    assert with_site_links(link, page) == expected
