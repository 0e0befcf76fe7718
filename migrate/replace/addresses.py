"""Read the members' client listen URLs from their command lines, because the member list does not include them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from urllib.parse import urlsplit

from .cluster_view import ClusterView, Exchange, MemberAddress, MemberView
from .member_pairs import NOBODY

CommandOf = Callable[[MemberView], Sequence[str]]


def with_addresses(exchanges: Iterable[Exchange], view: ClusterView, command_of: CommandOf) -> list[Exchange]:
    """Return the replacements with each old member's listen URLs filled in, where they are known.

    If the old member has left, its successor has inherited the URLs and reports them.
    """
    return [replace(each, old=_old(each, view, command_of)) for each in exchanges]


def _old(exchange: Exchange, view: ClusterView, command_of: CommandOf) -> MemberAddress:
    leaver, new, old = view.by_id(exchange.leaver), exchange.newcomer(view), exchange.old
    if leaver and leaver.answers and not old.listen_urls:
        return replace(old, listen_urls=urls_of(command_of(leaver), "listen-client-urls"))
    if old == NOBODY and new and new.answers:
        argv = command_of(new)
        return MemberAddress("", (), urls_of(argv, "inherited-from"), urls_of(argv, "inherited-client-urls"))
    return old


def urls_of(words: Sequence[str], flag: str) -> tuple[str, ...]:
    """Return the URLs of an etcd flag that is written as ``--flag=a,b``, ``-flag=a,b`` or ``--flag a,b``."""
    text = ""
    for arg, next_arg in zip(words, [*words[1:], ""], strict=False):
        name, has_value, value = arg.lstrip("-").partition("=")
        if name == flag and arg.startswith("-"):
            text = value if has_value else next_arg
    urls = [each.strip().rstrip("/").replace("//localhost:", "//127.0.0.1:") for each in text.split(",")]
    return tuple(each for each in urls if urlsplit(each).scheme in ("http", "https"))
