"""Pairs each old member with the new member that replaces it.

For a rollback, the two members of each pair swap roles. This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict, replace
from typing import Any
from urllib.parse import urlsplit

from ...errors import MigrateError
from .membership_model import ClusterView, MemberAddress, MemberPair, MemberView

NO_ADDRESS = MemberAddress("", (), ())


def member_address(member: MemberView) -> MemberAddress:
    return MemberAddress(member.name, member.client_urls, member.peer_urls)


def parse_address(text: str) -> MemberAddress:
    """Parse ``NAME=CLIENT_URL,PEER_URL``.

    Raises MigrateError unless ``text`` has a name and exactly two valid URLs that differ from each other.
    """
    name, _, rest = text.partition("=")
    urls = tuple(each.strip().rstrip("/") for each in rest.split(","))
    if not name or len(urls) != 2 or not all(_is_url(each) for each in urls) or urls[0] == urls[1]:
        raise MigrateError(
            f"invalid --new {text}: expected NAME=CLIENT_URL,PEER_URL, for example "
            "p1=http://10.0.0.4:2379,http://10.0.0.4:2380"
        )
    return MemberAddress(name, urls[:1], urls[1:])


def parse_addresses(texts: Sequence[str]) -> list[MemberAddress]:
    """Parse the values of the --new options, which describe the new members.

    Raises MigrateError if a value is malformed, or if a name or URL appears twice.
    """
    addresses = [parse_address(each) for each in texts]
    values = [value for each in addresses for value in (each.name, *each.client_urls, *each.peer_urls)]
    if duplicate := next((value for value in values if values.count(value) > 1), ""):
        raise MigrateError(f"{duplicate} appears twice in --new; each member needs a unique name and unique URLs")
    return addresses


def _is_url(text: str) -> bool:
    try:
        parts = urlsplit(text)
        return parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port is not None
    except ValueError:
        return False


def peer_host(address: MemberAddress) -> str:
    """Return the host of a member's peer URL."""
    return next((urlsplit(each).hostname or "" for each in address.peer_urls), "")


def pair_members(view: ClusterView, addresses: Sequence[MemberAddress]) -> list[MemberPair]:
    """Pair each old member with one of the new members in ``addresses``, preferably on the same host.

    The old members are all cluster members that are not in ``addresses``. Some of the new members may have joined
    already, so a replacement can resume even if its state file was lost.

    Raises MigrateError if a member with another name already uses the peer URL of a new member. Also raises
    MigrateError if ``addresses`` has too few or too many new members to replace the old members one for one.
    """
    for address in addresses:
        if (member := view.by_peer_urls(address.peer_urls)) and member.name not in ("", address.name):
            raise MigrateError(
                f"the member {member.name} already uses {address.peer_urls[0]}; choose another port for {address.name}"
            )
    leaving = [
        each for each in view.members if not any(view.by_peer_urls(address.peer_urls) is each for address in addresses)
    ]
    joined = [address for address in addresses if view.by_peer_urls(address.peer_urls)]
    joining = [address for address in addresses if address not in joined]
    joined.sort(key=lambda address: _is_learner(view, address))
    surplus = len(addresses) - len(leaving)
    if surplus < 0 or surplus > len(joined):
        raise MigrateError(
            f"{len(leaving)} members would leave ({', '.join(each.display_name for each in leaving)}), but "
            f"{len(joining)} would join; pass one --new for each member that leaves{_unresponsive_advice(view)}"
        )
    pairs = [MemberPair(0, NO_ADDRESS, address, stays=not _is_learner(view, address)) for address in joined[:surplus]]
    unpaired = [*joined[surplus:], *joining]
    # Pairs on the same host are formed first, so that a member on a new host cannot take the partner of such a pair.
    same_host = []
    for address in unpaired:
        old = next((each for each in leaving if peer_host(member_address(each)) == peer_host(address)), None)
        same_host.append(old)
        if old is not None:
            leaving.remove(old)
    for address, partner in zip(unpaired, same_host, strict=True):
        old = partner or leaving.pop(0)
        pairs.append(MemberPair(old.id, member_address(old), address))
    return pairs


def _unresponsive_advice(view: ClusterView) -> str:
    """Return an error message suffix that names the unresponsive members, or "" if there are none.

    An unresponsive member may be a stale entry in the member list, which would explain an unexpected member count.
    """
    names = ", ".join(each.display_name for each in view.members if each.name and not each.is_healthy)
    return (
        f". These members do not respond: {names}. 'pyetcd migrate replace plan' shows how to handle them once the "
        "numbers match"
        if names
        else ""
    )


def correct_pairs(view: ClusterView, pairs: Sequence[MemberPair]) -> list[MemberPair]:
    """Update the (old member, new member) pairs after manual membership changes, and return the updated pairs.

    - If the user has re-added a removed old member, the pair gets that member's new ID.
    - If a new member had already joined and the user has removed it, the pair records that it must be added again.
    """
    return [_correct_pair(view, each) for each in pairs]


def _correct_pair(view: ClusterView, pair: MemberPair) -> MemberPair:
    if pair.stays and pair.new_member(view) is None:
        pair = replace(pair, stays=False)
    readded = view.by_peer_urls(pair.old.peer_urls)
    return replace(pair, leaver=readded.id) if readded and pair.has_left(view) else pair


def _is_learner(view: ClusterView, address: MemberAddress) -> bool:
    """Return whether the member at ``address`` is a learner (a non-voting member)."""
    member = view.by_peer_urls(address.peer_urls)
    return member is not None and member.is_learner


def reverse_pairs(view: ClusterView, pairs: Sequence[MemberPair]) -> list[MemberPair]:
    """Plan a rollback by swapping the old and the new member of each pair. Return the swapped pairs.

    A rollback can begin at any stage. Original members that have left will rejoin, and replacement members that have
    joined will leave. A pair that the migration had not reached needs no rollback, but stays in the result in case the
    user resumes the migration.

    Raises MigrateError if the name of an original member is unknown. That happens if the state file was lost after the
    member had left the cluster.
    """
    return [_reverse_pair(view, each) for each in pairs]


def _reverse_pair(view: ClusterView, pair: MemberPair) -> MemberPair:
    if not pair.old.name:
        raise MigrateError(
            "cannot reverse the replacement, because the state file does not name the member that was replaced by "
            f"{pair.joins.name}. Pass one --new NAME=CLIENT_URL,PEER_URL for each member that should join the cluster"
        )
    new = pair.new_member(view)
    is_there = not pair.has_left(view) and not pair.stays
    return MemberPair(new.id if new else 0, pair.joins, pair.old, stays=is_there)


# -- serialization for the state file ---------------------------------------------------------------------------------


def pair_as_dict(pair: MemberPair) -> dict[str, Any]:
    return asdict(pair)


def pair_from_dict(record: dict[str, Any]) -> MemberPair:
    """Parse a member pair from the state file. Raises KeyError, TypeError or ValueError for a malformed record."""
    values = {name: bool(record[name]) for name in ("stays", "compared", "completes")}
    return MemberPair(
        int(record["leaver"]), _address_from_dict(record["old"]), _address_from_dict(record["joins"]), **values
    )


def _address_from_dict(record: dict[str, Any]) -> MemberAddress:
    return MemberAddress(
        str(record["name"]), *(tuple(record[name]) for name in ("client_urls", "peer_urls", "listen_urls"))
    )
