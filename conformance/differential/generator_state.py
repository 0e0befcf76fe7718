"""RequestGenerator, the shared state for generating random requests.

That state consists of a source of random field values, a model of the store's contents, and the users' auth tokens.
"""

from __future__ import annotations

from random import Random

from .random_values import RandomValues, StoreModel

STREAMS = ["w0", "w1", "w2"]
Lines = list[str]


def member_for_stream(stream: str) -> int:
    """Return the member number for the watch stream named ``stream``. For example, ``w0`` uses member 1."""
    return STREAMS.index(stream) + 1


class RequestGenerator:
    """Generates random requests as lines of a test script.

    The attribute ``v`` generates random field values, and the attribute ``model`` tracks the servers' current state.
    The attribute ``uses_streams`` is true if the script uses watch streams.
    """

    def __init__(self, random: Random, members: int, uses_streams: bool) -> None:
        self.random = random
        self.model = StoreModel(members=members, salted=members > 1)  # Hash includes member data
        self.v = RandomValues(random, self.model)
        self.uses_streams = uses_streams

    def open(self, name: str) -> Lines:
        """Return the script lines that open the watch stream ``name``."""
        self.model.watchers[name] = set()
        # In a multi-node cluster, each stream connects to a different member.
        client = f"@w{member_for_stream(name)} " if self.model.members > 1 else ""
        create = 'create_request { key: "nothing" watch_id: 1000 }'
        return [f"open {name} {client}Watch.Watch {create}", f"{name} expect"]

    def settle(self) -> Lines:
        return [f"{name} settle" for name in sorted(self.model.watchers)]

    def client(self) -> str:
        """Choose a random client and a random running member, and return the choice as a prefix for a script line.

        For example, ``@b2`` sends the request from client b to member 2.
        """
        who = self.random.choice(["", "", "@b "])
        return who if self.model.members == 1 else f"@{who[1:2] or 'a'}{self.random.choice(self.model.running())} "

    def call(self, method: str, request: str = "") -> str:
        """Return the script line that sends ``request`` to the RPC ``method``.

        If authentication is enabled, the line includes an auth token with a probability of 90%.
        """
        client = self.client()
        options = ""
        if self.model.tokens and self.v.chance(0.9):
            options = f" [token=${self.random.choice(self.model.tokens)}]"
        elif self.v.chance(0.03):
            options = f" [{self.random.choice(['hasleader=true', 'gzip', 'client-api-version=3.7.1'])}]"
        return f"{client}{method}{options} {request}".rstrip()

    def as_root(self, method: str, request: str) -> str:
        """Return the script line that sends ``request`` with root's auth token, or with no token if there is none."""
        token = f"[token=${self.model.tokens[0]}] " if self.model.tokens else ""
        return f"{method} {token}{request}"
