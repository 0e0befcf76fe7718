"""Runs the server's forwarding queues and the leader's HTTP handlers over the simulated network."""

from __future__ import annotations

from functools import partial
from types import SimpleNamespace

from twisted.internet.defer import Deferred

from pyetcd.api.http.peer_port import PeerHandlers
from pyetcd.api.http.response_writer import Request, http_error
from pyetcd.consensus.rafthttp import lease_batch
from pyetcd.consensus.rafthttp.http_client import HTTPResponse
from pyetcd.server.peers.leader_requests import LeaderRequests

CONNECT_SECONDS, RESPONSE_SECONDS = 0.5, 5.0  # until a request fails without a connection, or without a response


class SimulatedReactor:
    """The part of Twisted's reactor that LeaderRequests uses."""

    def __init__(self, loop):
        self._loop = loop
        self.seconds = loop.now

    def callLater(self, seconds, action, *arguments):
        pending = [partial(action, *arguments)]
        self._loop.later(seconds, lambda: pending and pending.pop()())
        return SimpleNamespace(cancel=pending.clear)


def leader_requests(node, nodes, network):
    """Return the LeaderRequests of the node's current process."""
    loop = node.loop

    def send(to, method, path, body, _headers):
        result, leader = Deferred(), nodes.get(to)

        def finish(outcome):
            if not result.called:
                (result.errback if isinstance(outcome, OSError) else result.callback)(outcome)

        def respond(response):
            arrive = partial(loop.soon, finish, HTTPResponse(response.code, {}, response.body))
            network.send(to, node.id, leader.loop.now(), arrive, once=True)

        is_sent = leader is not None and leader.is_up and to not in network.refusing
        if is_sent:
            arrive = partial(leader.loop.soon, _serve, leader, Request(method, path, body=body), respond)
            is_sent = network.send(node.id, to, loop.now(), arrive)
        loop.later(RESPONSE_SECONDS if is_sent else CONNECT_SECONDS, partial(finish, TimeoutError()))
        return result

    return LeaderRequests(node.member, SimulatedReactor(loop), send)


def _serve(leader, request, respond):
    peer = PeerHandlers(leader.member, "", strict=False)
    handlers = {"/leases": peer.renew, "/leases/internal": peer.time_to_live}
    if not leader.has_old_reads:  # etcd has no batches.
        handlers |= {lease_batch.PATH: peer.renew_batch, lease_batch.TIME_TO_LIVE_PATH: peer.time_to_live_batch}
    if request.path in handlers:
        handlers[request.path](request, respond)
    else:
        respond(http_error(404, "404 page not found"))
