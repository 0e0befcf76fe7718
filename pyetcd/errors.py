"""The errors of the core, grouped by whose fault they are; api/rpc/errors.py has each one's form on the wire.

Nothing here knows gRPC.  The names are etcd's own without the ``Err`` prefix (docs/protocol/errors.md).
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager


class EtcdError(Exception):
    """Base of every error that travels to a client as a status."""


# -- the request is wrong, whatever the state of the store ------------------------------------------------------


class BadRequest(EtcdError):
    """The client has made a mistake that shows in the request alone."""


class EmptyKey(BadRequest):
    """A key is required and was not given."""


class KeyNotFound(BadRequest):
    """ignore_value or ignore_lease on a missing key; also an operation without any request in it."""


class ValueProvided(BadRequest):
    """ignore_value together with a value."""


class LeaseProvided(BadRequest):
    """ignore_lease together with a lease."""


class TooManyOps(BadRequest):
    """More operations in one transaction than --max-txn-ops."""


class DuplicateKey(BadRequest):
    """One transaction would change a key twice."""


class InvalidSortOption(BadRequest):
    """A sort order or target outside the enumeration."""


class InvalidClientAPIVersion(BadRequest):
    """Metadata client-api-version is not UTF-8."""


class RequestTooLarge(BadRequest):
    """The log entry would exceed --max-request-bytes."""


class LeaseTTLTooLarge(BadRequest):
    """A lease may last 9,000,000,000 seconds at most."""


class UserEmpty(BadRequest):
    """No user name was given; or authentication is on and the caller showed no token."""


class RoleEmpty(BadRequest):
    """No role name was given."""


class PermissionNotGiven(BadRequest):
    """RoleGrantPermission without a permission."""


class PasswordTooLong(BadRequest):
    """bcrypt takes no more than 72 bytes."""

    def __init__(self) -> None:
        super().__init__("bcrypt: password length exceeds 72 bytes")  # on the wire: Unknown, with this text


class BadMemberURLs(BadRequest):
    """Peer URLs of a new member are missing or do not parse."""


class WrongDowngradeVersionFormat(BadRequest):
    """A downgrade target that is no version."""


class InvalidDowngradeTargetVersion(BadRequest):
    """A downgrade goes one minor release down, nowhere else."""


class UnknownMethod(BadRequest):
    """An action outside the enumeration."""

    def __init__(self) -> None:
        super().__init__("etcdserver: unknown method")  # on the wire: Unknown, with this text


# -- the request does not fit the state -------------------------------------------------------------------------


class StateConflict(EtcdError):
    """A valid request that the present state refuses."""


class Compacted(StateConflict):
    """The revision asked for has been compacted."""

    revision = 0
    """The oldest revision that is left, for clients, where the server says it."""


class FutureRevision(StateConflict):
    """The revision asked for does not exist yet."""


class LeaseNotFound(StateConflict):
    """No lease of that id."""


class LeaseExists(StateConflict):
    """A lease of that id is there already."""


class MemberNotFound(StateConflict):
    """No member of that id, or one that was removed."""


class MemberExists(StateConflict):
    """A member of that id is there already."""


class PeerURLExists(StateConflict):
    """Another member has that peer URL."""


class TooManyLearners(StateConflict):
    """Another learner would exceed --max-learners."""


class MemberNotLearner(StateConflict):
    """Only learners are promoted."""


class LearnerNotReady(StateConflict):
    """The learner's log is too far behind to vote."""


class LearnerRefuses(StateConflict):
    """A learner answers next to nothing until it is a voter."""


class NotEnoughStarted(StateConflict):
    """The started voters that remain would be no quorum."""


class UnhealthyCluster(StateConflict):
    """Too few members are connected for a change of the membership."""


class ClusterVersionUnavailable(StateConflict):
    """The members have not agreed on a version yet."""


class DowngradeInProcess(StateConflict):
    """A downgrade is enabled already."""


class NoSpace(StateConflict):
    """The backend quota is used up (or its alarm is set)."""


class Corrupt(StateConflict):
    """The CORRUPT alarm is set."""


class TooManyRequests(StateConflict):
    """Too many proposals wait to be applied."""


class NotLeader(StateConflict):
    """Only the leader can do this."""


class BadLeaderTransferee(StateConflict):
    """Leadership cannot go to that member."""


class NotPrimaryLessor(StateConflict):
    """Only the leader renews leases and knows how long they last."""

    def __init__(self) -> None:
        super().__init__("not a primary lessor")  # on the wire: Unknown, with this text


# -- who may do what --------------------------------------------------------------------------------------------


class Denied(StateConflict):
    """Authentication says no."""


class InvalidAuthToken(Denied):
    """The token is unknown, has ended or was not signed by us."""


class PermissionDenied(Denied):
    """The caller is known and may not do this."""


class AuthOldRevision(Denied):
    """Users or roles have changed since the caller logged in."""


class AuthFailed(Denied):
    """Wrong user or password."""


class NoPasswordUser(Denied):
    """A password was given for a user that has none."""

    def __init__(self) -> None:  # on the wire: Unknown, with this text
        super().__init__("auth: authentication failed, password was given for no password user")


class VerifyOnly(Denied):
    """The member knows only the public half of the key that signs tokens."""

    def __init__(self) -> None:
        super().__init__("auth: token signing attempted with verify-only key")  # on the wire: Unknown, with this text


class InvalidKey(Denied):
    """The key that signs tokens does not fit the method; the text says why (on the wire: Unknown)."""


class AuthNotEnabled(StateConflict):
    """No user can log in while authentication is off."""


class InvalidAuthManagement(StateConflict):
    """The change would lock root out, or the permission's range is none."""


class RootUserNotFound(StateConflict):
    """Authentication needs a user root."""


class RootRoleNotGranted(StateConflict):
    """Authentication needs a user root that holds the role root."""


class UserExists(StateConflict):
    """A user of that name is there already."""


class UserNotFound(StateConflict):
    """No user of that name."""


class RoleExists(StateConflict):
    """A role of that name is there already."""


class RoleNotFound(StateConflict):
    """No role of that name."""


class RoleNotGranted(StateConflict):
    """The user does not hold that role."""


class PermissionNotGranted(StateConflict):
    """The role has no permission on exactly that range."""


# -- the server's own trouble -----------------------------------------------------------------------------------


class Unavailable(EtcdError):
    """The member cannot serve the request at the moment.

    Retrying a write is not always safe: ``pyetcd.client.Unanswered`` is a subclass, and it means that the write may
    have been applied. Catch ``Unanswered`` before ``Unavailable``.
    """


class NoLeader(Unavailable):
    """There is no leader and the caller insisted on one."""


class LeaderChanged(Unavailable):
    """Another leader was elected while a read waited for the word of the one before."""


class ProposalDropped(Unavailable):
    """The leader is handing its leadership over, and takes nothing (on the wire: Unknown)."""


class DeadlineExceeded(Unavailable):
    """There was no leader until the request timeout had passed."""


class Stopped(Unavailable):
    """The server is shutting down."""


class Timeout(Unavailable):
    """The proposal was not applied within the request timeout."""


class LeaderFailed(Timeout):
    """The proposal was not applied in time, perhaps because the leader before this one failed."""


class ApplyWaitTimeout(Timeout):
    """A lease request timed out while it waited for committed entries to be applied."""


class ConnectionLost(Timeout):
    """The proposal was not applied in time, perhaps because a connection between leader and members was lost."""


class DiskFailure(Unavailable):
    """The log could not be written; nothing that waits for it was acknowledged."""


class DamagedState(DiskFailure):
    """The stored state cannot be read back; the member's newest values are in memory and go on being served."""


class SingleVoterOnly(Unavailable):
    """A second voter would be needed for every commit, and without the engine of raftcore/ none can be reached."""


class Fenced(Unavailable):
    """The member takes no writes now: it mirrors another cluster, which takes them, or is about to be switched over."""


class Migrating(Unavailable):
    """Members cannot be added: official ones end at the first log entry that a mirror writes, and at each start."""


# -- for people -------------------------------------------------------------------------------------------------


def sentence(error: BaseException) -> str:
    """Return an error's text for people, with the file it is about: ``certs/ca.pem: No such file or directory``."""
    if isinstance(error, OSError) and error.strerror:
        return f"{error.filename}: {error.strerror}" if error.filename else error.strerror
    if isinstance(error, LookupError) and error.args:
        return str(error.args[0])  # str() of a KeyError has quotes around it
    return str(error) or type(error).__name__


@contextmanager
def naming(path: object) -> Iterator[None]:
    """Put the name of a file into errors of the disk: a write by itself leaves it out."""
    try:
        yield
    except OSError as error:
        if error.errno is not None and error.filename is None:
            error.filename = str(path)
        raise


def reason(error: BaseException) -> str:
    """Return the cause of an error without its file, in lower case as Go has it: ``permission denied``."""
    return (getattr(error, "strerror", None) or str(error) or type(error).__name__).lower()


class ConfigError(Exception):
    """The configuration cannot be used; the text is what etcd logs as ``failed to verify flags``."""
