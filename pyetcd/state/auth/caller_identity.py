"""The identity of the user who sent a request.

The identity comes from a token or a certificate. If the request is proposed to Raft, its log entry stores the identity.
"""

from __future__ import annotations

from typing import Final, NamedTuple


class Caller(NamedTuple):
    """The identity of a request's sender: a user name and an auth revision (etcd's AuthInfo).

    The auth revision counts the changes to users and roles. ``revision`` is the auth revision at which the user was
    authenticated, or 0 if the request had no token or certificate.
    """

    username: str
    revision: int


ANONYMOUS: Final = Caller("", 0)
