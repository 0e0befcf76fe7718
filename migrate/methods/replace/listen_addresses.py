"""Read the members' client listen URLs from their command lines, because the member list does not include them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from urllib.parse import urlsplit

from .member_pairing import NO_ADDRESS
from .membership_model import ClusterView, MemberAddress, MemberPair, MemberView

CommandLineLookup = Callable[[MemberView], Sequence[str]]


def with_listen_urls(pairs: Iterable[MemberPair], view: ClusterView, fetch_argv: CommandLineLookup) -> list[MemberPair]:
    """Return copies of the (old member, new member) pairs, with the old members' listen URLs added.

    The function reads the URLs from the old member's command line. If the old member is unknown, the function reads the
    new member's ``--inherited-client-urls`` flag instead. A pair stays unchanged if the member to read from does not
    respond.
    """
    return [replace(each, old=_old_address(each, view, fetch_argv)) for each in pairs]


def _old_address(pair: MemberPair, view: ClusterView, fetch_argv: CommandLineLookup) -> MemberAddress:
    leaver, new, old = view.by_id(pair.leaver), pair.new_member(view), pair.old
    if leaver and leaver.is_healthy and not old.listen_urls:
        return replace(old, listen_urls=parse_url_flag(fetch_argv(leaver), "listen-client-urls"))
    if old == NO_ADDRESS and new and new.is_healthy:
        argv = fetch_argv(new)
        return MemberAddress(
            "", (), parse_url_flag(argv, "inherited-from"), parse_url_flag(argv, "inherited-client-urls")
        )
    return old


def parse_url_flag(argv: Sequence[str], flag: str) -> tuple[str, ...]:
    """Return the URLs of an etcd flag that is written as ``--flag=a,b``, ``-flag=a,b`` or ``--flag a,b``."""
    text = ""
    for arg, next_arg in zip(argv, [*argv[1:], ""], strict=False):
        name, has_value, value = arg.lstrip("-").partition("=")
        if name == flag and arg.startswith("-"):
            text = value if has_value else next_arg
    urls = [each.strip().rstrip("/").replace("//localhost:", "//127.0.0.1:") for each in text.split(",")]
    return tuple(each for each in urls if urlsplit(each).scheme in ("http", "https"))
