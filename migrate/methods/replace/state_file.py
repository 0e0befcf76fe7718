"""The state file of a rolling member replacement, which holds the few facts that cannot be read from the cluster.

DATA_DIR, the data directory of the ``pyetcd migrate replace`` command, contains:

- ``replace.json``: the state file.
- ``NAME.log``: the log of the member NAME, if the command started that member.
- ``NAME.command``: that member's command line.
- ``NAME-ID.etcd/``: that member's data directory.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from pyetcd.base.durable_files import write_atomically
from pyetcd.remote_cluster.client import normalize_endpoint

from ...errors import MigrateError
from .member_pairing import pair_as_dict, pair_from_dict, pair_members, parse_addresses, reverse_pairs
from .membership_model import ClusterView, MemberAddress, MemberPair, MemberView

NAME = "replace.json"
TO_PYETCD, TO_UPSTREAM = "pyetcd", "official"


@dataclass(slots=True)
class ReplacementState:
    """The state file of a rolling member replacement. The file is written atomically.

    Attributes:
        direction: The direction of the replacement: "pyetcd" for a migration, or "official" (upstream etcd) for a
            rollback.
        endpoints: The cluster's last known client URLs.
        addresses: Every ``host:port`` at which the cluster has been seen.
        settings: How to start new members (the program, flags and command), for each of the two directions.
    """

    path: Path
    direction: str = TO_PYETCD
    cluster_id: int = 0
    endpoints: list[str] = field(default_factory=list)
    addresses: list[str] = field(default_factory=list)
    pairs: list[MemberPair] = field(default_factory=list)
    settings: dict[str, Any] = field(default_factory=dict)
    is_finished: bool = False

    @property
    def runs_pyetcd(self) -> bool:
        """Whether the joining members run pyetcd. ``start`` has the direction "pyetcd" even if it starts etcd."""
        return self.direction == TO_PYETCD and self.settings.get(TO_PYETCD, {}).get("is_pyetcd", True)

    def write(self) -> None:
        """Write the state file durably. Raises OSError if the file cannot be written or synced to disk."""
        write_atomically(self.path, json.dumps(self.as_dict(), indent=1))

    def as_dict(self) -> dict[str, Any]:
        return {
            "towards": self.direction,
            "cluster_id": f"{self.cluster_id:x}",
            "endpoints": self.endpoints,
            "addresses": self.addresses,
            "exchanges": [pair_as_dict(each) for each in self.pairs],
            "settings": self.settings,
            "is_over": self.is_finished,
        }

    def record_addresses(self, view: ClusterView, user_endpoints: Iterable[str] = ()) -> bool:
        """Update this object's cluster ID, endpoints and known addresses from ``view``, the cluster's current state.

        ``user_endpoints`` is the list of endpoints that the user specified, which also become known addresses. Return
        whether the endpoints or the known addresses have changed.
        """
        before = self.endpoints, self.addresses
        self.endpoints = (
            sorted(url for each in view.members if _is_healthy_voter(each) for url in each.client_urls) or before[0]
        )
        urls = (url for each in view.members for url in each.client_urls)
        self.addresses = sorted({*self.addresses, *map(normalize_endpoint, (*user_endpoints, *urls))})
        self.cluster_id = view.cluster_id
        return before != (self.endpoints, self.addresses)

    def resolve_endpoints(self, user_endpoints: Sequence[str]) -> list[str]:
        """Return the endpoints saved in the state file, or ``user_endpoints`` if none are saved.

        Raises MigrateError if endpoints are saved and ``user_endpoints`` contains an address that is not in the file.
        """
        if not self.endpoints:
            return list(user_endpoints)
        # An unknown address could belong to a clone of the cluster, which must not be modified by mistake. Only the
        # address reveals a clone, because a clone has the same cluster ID and member list.
        if unknown := [each for each in user_endpoints if normalize_endpoint(each) not in self.addresses]:
            raise MigrateError(
                f"{unknown[0]} is not an address of the cluster that is being replaced ({', '.join(self.endpoints)}); "
                "omit --from to continue with that cluster, or choose another --data-dir for a different cluster"
            )
        return self.endpoints

    def begin(self, direction: str, pairs: Sequence[MemberPair], settings: dict[str, Any]) -> None:
        """Record in the state file that the replacement of the cluster's members has started.

        ``direction`` is "pyetcd" for a migration to pyetcd, or "official" for a rollback to upstream etcd.
        """
        self.direction, self.pairs, self.is_finished = direction, list(pairs), False
        self.settings[direction] = settings
        self.write()


def _is_healthy_voter(member: MemberView) -> bool:
    """Return whether a member is healthy and is not a learner.

    Only such a member can serve all client requests. For example, a learner rejects MemberList.
    """
    return member.is_healthy and not member.is_learner


def read_replacement(data_dir: Path) -> ReplacementState:
    """Read the state file of the rolling member replacement in ``data_dir``.

    Return an empty ReplacementState if the file does not exist. Raises MigrateError if the file is unreadable or
    malformed.
    """
    path = data_dir / NAME
    try:
        found = json.loads(path.read_text())
        pairs = [pair_from_dict(each) for each in found["exchanges"]]
        id, endpoints, settings = int(found["cluster_id"], 16), list(found["endpoints"]), dict(found["settings"])
        addresses = list(found["addresses"])
        return ReplacementState(
            path, found["towards"], id, endpoints, addresses, pairs, settings, bool(found["is_over"])
        )
    except FileNotFoundError:
        return ReplacementState(path)
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise MigrateError(
            f"cannot read {path} ({error!r}); move the file away, and run 'pyetcd migrate replace start' with --from "
            "and --new to resume from the current state of the cluster"
        ) from None


def resolve_pairs(
    record: ReplacementState, direction: str, view: ClusterView, new_members: Sequence[str]
) -> list[MemberPair]:
    """Return one MemberPair (an old member and its replacement) for each member to replace.

    ``new_members`` lists the values of the ``--new`` options. If the user passed no ``--new`` option, or named the same
    members as the state file, the function returns the saved pairs. If the direction of the replacement has changed, it
    reverses those pairs first. In all other cases, the function creates new pairs.

    Raises MigrateError in these cases:

    - A ``--new`` value is malformed.
    - There are no ``--new`` options and no saved pairs.
    - An unfinished replacement in the same direction has different new members.
    - The members cannot be paired (see ``pair_members``), or the saved pairs cannot be reversed (see
      ``reverse_pairs``).
    """
    addresses, same_direction = parse_addresses(new_members), record.direction == direction
    known = [each.joins if same_direction else each.old for each in record.pairs]
    if known and (not addresses or _identities(known) == _identities(addresses)):
        return record.pairs if same_direction else reverse_pairs(view, record.pairs)
    if not addresses:
        raise MigrateError(
            f"the cluster has {len(view.members)} members; pass one --new NAME=CLIENT_URL,PEER_URL for each member, "
            "with the name and URLs of its replacement"
        )
    if known and same_direction and not record.is_finished:
        names = ", ".join(each.name for each in known)
        raise MigrateError(
            f"another replacement is in progress (new members: {names}); finish or roll back that replacement before "
            "you pass different --new options"
        )
    return pair_members(view, addresses)


def _identities(addresses: Iterable[MemberAddress]) -> set[tuple[str, tuple[str, ...]]]:
    return {(each.name, each.peer_urls) for each in addresses}
