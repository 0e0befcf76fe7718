"""Read the members' client listen URLs from their command lines, because the member list does not include them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from urllib.parse import urlsplit

from .member_pairing import NO_ADDRESS
from .membership_model import ClusterView, MemberAddress, MemberPair, MemberView

CommandLineLookup = Callable[[MemberView], Sequence[str]]


def with_addresses(
    exchanges: Iterable[MemberPair], view: ClusterView, command_of: CommandLineLookup
) -> list[MemberPair]:
    """Return copies of the (old member, new member) pairs in ``exchanges``, with the old members' listen URLs added.

    The function reads the URLs from the old member's command line. If the old member is unknown, the function reads the
    new member's ``--inherited-client-urls`` flag instead. A pair stays unchanged if the member to read from does not
    respond.
    """
    return [replace(each, old=_old(each, view, command_of)) for each in exchanges]


def _old(exchange: MemberPair, view: ClusterView, command_of: CommandLineLookup) -> MemberAddress:
    leaver, new, old = view.by_id(exchange.leaver), exchange.new_member(view), exchange.old
    if leaver and leaver.answers and not old.listen_urls:
        return replace(old, listen_urls=parse_url_flag(command_of(leaver), "listen-client-urls"))
    if old == NO_ADDRESS and new and new.answers:
        argv = command_of(new)
        return MemberAddress(
            "", (), parse_url_flag(argv, "inherited-from"), parse_url_flag(argv, "inherited-client-urls")
        )
    return old


def parse_url_flag(words: Sequence[str], flag: str) -> tuple[str, ...]:
    """Return the URLs of an etcd flag that is written as ``--flag=a,b``, ``-flag=a,b`` or ``--flag a,b``."""
    text = ""
    for arg, next_arg in zip(words, [*words[1:], ""], strict=False):
        name, has_value, value = arg.lstrip("-").partition("=")
        if name == flag and arg.startswith("-"):
            text = value if has_value else next_arg
    urls = [each.strip().rstrip("/").replace("//localhost:", "//127.0.0.1:") for each in text.split(",")]
    return tuple(each for each in urls if urlsplit(each).scheme in ("http", "https"))
