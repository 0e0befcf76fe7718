"""Choose the endpoint for a command's initial connection, or explain why no endpoint is usable."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import TypeAlias

import grpc

from pyetcd.pb import rpc_pb2 as rpc

from .client import STATUS, ClusterClient, error_message, is_retryable
from .errors import ClusterUnavailable
from .kine import is_kine

PROBE_SECONDS = 5.0  # the timeout of one status request
ELECTION_SECONDS = 5.0  # A cluster that has no leader for this long is considered to have lost its quorum.
PAUSE_SECONDS = 0.2
ProbeResult: TypeAlias = rpc.StatusResponse | grpc.RpcError
"""The status of an endpoint, or the error of the status request."""


def connect(source: ClusterClient, seconds: float = 15.0, *, without_quorum: bool = False) -> None:
    """Connect the client ``source`` to the first endpoint whose member is a voter and reports a leader.

    If ``without_quorum`` is true and no leader appears after a short wait, use the voting member with the highest
    applied index instead.

    Raises:
        ClusterUnavailable: If no endpoint is usable after retrying for ``seconds``. The message gives the likely cause.
        grpc.RpcError: If the cluster rejects the login.
    """
    began = time.monotonic()
    while True:
        probes = probe_endpoints(source) | _probe_discovered(source)
        waited = time.monotonic() - began
        if choose_endpoint(source, probes, without_quorum=without_quorum and waited >= min(seconds, ELECTION_SECONDS)):
            return
        if waited >= seconds:
            raise ClusterUnavailable(
                "; ".join(f"cannot use {each}: {why}" for each, why in explain_unusable(source, probes).items())
            )
        time.sleep(PAUSE_SECONDS)


def probe_endpoints(source: ClusterClient) -> dict[str, ProbeResult]:
    """Send a Status request to all endpoints concurrently, and return the response or error of each endpoint.

    If an endpoint rejects the request and a user is configured, log in and repeat the request. Raises grpc.RpcError if
    the cluster rejects the login.
    """
    # Do not log in yet, because a login at an endpoint that is down would delay all of the requests.
    with ThreadPoolExecutor(len(source.endpoints)) as pool:
        found = pool.map(partial(_probe, source.without_login()), source.endpoints)
        probes = dict(zip(source.endpoints, found, strict=True))
    rejected = [name for name, each in probes.items() if _is_rejection(each)]
    if source.access.user and rejected:
        start = rejected.index(source.endpoint) if source.endpoint in rejected else 0
        error = _log_in(source, rejected[start:] + rejected[:start])
        probes.update({each: _probe(source, each) if error is None else error for each in rejected})
    return probes


def _probe_discovered(source: ClusterClient) -> dict[str, ProbeResult]:
    """Return the status of the endpoint in use if the client has failed over to a discovered member."""
    if source.discovered:
        with suppress(grpc.RpcError, ClusterUnavailable):
            source.status()  # This request fails over, and verifies the identity of the cluster.
            if (endpoint := source.endpoint) in source.discovered:
                return {endpoint: source.status(endpoint)}
    return {}


def _log_in(source: ClusterClient, endpoints: list[str]) -> grpc.RpcError | None:
    """Try to log in at each of ``endpoints`` in turn, until a login succeeds or times out.

    Return None if a login succeeded, and otherwise the last error. Raises grpc.RpcError for an error that a retry
    cannot fix, such as a wrong password.
    """
    problem = None
    for endpoint in endpoints:
        try:
            source.metadata(endpoint)
        except grpc.RpcError as error:
            if not is_retryable(error):
                raise
            problem = error
            if error.code() is grpc.StatusCode.DEADLINE_EXCEEDED:  # The next round begins with another member.
                source.switch_to(endpoints[(endpoints.index(endpoint) + 1) % len(endpoints)])
                break
        else:
            return None
    return problem


def _probe(source: ClusterClient, endpoint: str) -> ProbeResult:
    try:
        return source.for_endpoint(endpoint).call_once(
            STATUS, rpc.StatusRequest(), rpc.StatusResponse.FromString, PROBE_SECONDS
        )
    except grpc.RpcError as error:
        return error


def choose_endpoint(source: ClusterClient, probes: dict[str, ProbeResult], *, without_quorum: bool = False) -> bool:
    """Switch the client ``source`` to the best endpoint in ``probes``. Return False if no endpoint is usable.

    The first choice is a voting member that reports a leader. The second choice is a server that rejected the Status
    request, because that server may still serve other requests. If ``without_quorum`` is true, the last resort is the
    voting member with the highest applied index.
    """
    statuses = {name: each for name, each in probes.items() if isinstance(each, rpc.StatusResponse)}
    voters = {name: each for name, each in statuses.items() if not each.isLearner}
    usable = [name for name, each in voters.items() if each.leader or is_kine(each)]
    # A server that denies the status request may still serve the command's requests, or reject them with a reason.
    usable += [name for name, each in probes.items() if _is_rejection(each)]
    if usable:
        chosen = source.endpoint if source.endpoint in voters and source.endpoint in usable else usable[0]
    elif voters and without_quorum:
        chosen = max(voters, key=lambda name: voters[name].raftAppliedIndex)
    else:
        return False
    source.switch_to(chosen)
    source.has_quorum = bool(usable)
    source.is_kine = chosen in statuses and is_kine(statuses[chosen])
    return True


def explain_unusable(source: ClusterClient, probes: dict[str, ProbeResult]) -> dict[str, str]:
    """Return a dict that maps each probed endpoint to the reason why the endpoint cannot be used."""
    silent = [name for name, each in probes.items() if _is_unresponsive(each)]
    causes = dict(zip(silent, source.diagnose(silent), strict=True))
    return {name: causes.get(name) or _explain_response(each) for name, each in probes.items()}


def _is_unresponsive(probe: ProbeResult) -> bool:
    """Return True if the probed endpoint did not respond, or is an ordinary web server instead of a gRPC server."""
    if isinstance(probe, rpc.StatusResponse) or error_message(probe).startswith("etcdserver: "):
        return False
    # grpcio reports the response of a web server as a gRPC error with the following text.
    return is_retryable(probe) or "http2 header with status" in error_message(probe)


def _is_rejection(probe: ProbeResult) -> bool:
    """Return whether a gRPC server has rejected the status request, for example because it requires a login."""
    return not (isinstance(probe, rpc.StatusResponse) or is_retryable(probe) or _is_unresponsive(probe))


def _explain_response(probe: ProbeResult) -> str:
    if not isinstance(probe, rpc.StatusResponse):
        return error_message(probe)
    if probe.isLearner:
        return "the member is a learner. Pass the client URL of a voting member"
    return "the member has no leader, so the cluster has probably lost its quorum. Start the members that are down"
