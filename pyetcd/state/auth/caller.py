"""The identity of the user who sent a request, as given by a token or a certificate and stored in the log entry."""

from __future__ import annotations

from typing import Final, NamedTuple


class Caller(NamedTuple):
    """A user and the auth revision at which the user was authenticated (etcd's AuthInfo).

    The revision is 0 if the request had no token or certificate.
    """

    username: str
    revision: int


ANONYMOUS: Final = Caller("", 0)
