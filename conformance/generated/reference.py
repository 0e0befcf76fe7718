"""Get the expected responses of a generated sequence from a temporary pyetcd server.

tests/conformance/test_generated.py checks that upstream etcd gives the same responses.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from contextlib import closing
from dataclasses import replace
from random import Random

import grpc
from pyetcd.launch.etcd_process import PYETCD
from pyetcd.launch.temporary_process import inherited_environment
from pyetcd.pb.rpc_pb2 import RangeRequest, RangeResponse

from ..case_format.case import Case, Outcome, Step
from ..case_format.compare import normalize
from ..case_format.id_mapping import IdMapping
from ..case_format.requests import WRITES
from ..differential.compare_servers import parse_lines
from ..execution.step_runner import StepRunner
from ..targets.cleanup import delete_users, disable_auth, empty_store, list_roles, list_users
from ..targets.target import ManagedSession, Session
from ..wire.client import connect
from ..wire.probe_endpoint import call_rpc, probe
from .auth_moves import PASSWORD
from .boundary_values import BoundaryValues, ObservedStore
from .connection_moves import IDLE_SECONDS
from .sequences import GeneratedCase

COMPACT = "KV.Compact"
FLAGS = ("--unsafe-no-fsync", "--log-level=error", "--bcrypt-cost=4")


class _KeptSession(ManagedSession):
    def close(self) -> None:
        """Leave the server running for the next case."""

    def stop(self) -> None:
        super().close()


class ReusedServer:
    """A target that starts one server on demand, and empties it for each later case, which is faster than a start."""

    managed = True

    def __init__(self, command: str, environment: Mapping[str, str] | None = None) -> None:
        self.name, self._environment = command, environment
        self._session: _KeptSession | None = None

    def session(self, case: Case) -> Session:
        if self._session is None:
            self._session = _KeptSession(self.name, [], self._environment)
        else:
            with connect(self._session.address) as channel:
                disable_auth(channel, [PASSWORD])
                delete_users(channel, list_users(channel), list_roles(channel))
                empty_store(channel)
                self._session.mapping = probe(channel).mapping
        return self._session

    def close(self) -> None:
        if self._session is not None:
            self._session.stop()
            self._session = None


def reference_server() -> ReusedServer:
    """Return a server that ignores the ETCD_* variables, which are meant for the server under test."""
    cleared = {name: "" for name in inherited_environment(FLAGS) if name.startswith("ETCD_")}
    return ReusedServer(shlex.join([*PYETCD, *FLAGS]), cleared)


def record_sequence(
    case: GeneratedCase, reference: ReusedServer, compacts: bool = True
) -> tuple[GeneratedCase, list[int]]:
    """Return the case with its steps and expected responses, and the index of each step's move.

    Unless ``compacts`` is true, compactions are not sent and get no response. The moves still choose their revisions
    around them, so that a baseline finds the same requests.

    Raises NotReady or grpc.RpcError if the reference server fails.
    """
    session, store = reference.session(case), ObservedStore()
    steps: list[Step] = []
    origins = []
    with closing(StepRunner(session, recording=True)) as runner, connect(session.address) as channel:
        for index, (move, seed) in enumerate(case.moves):
            for text in move(BoundaryValues(Random(seed), store, case.keys)):
                (step,) = parse_lines([text])
                step.line = len(steps) + 1
                is_idle = step.seconds >= IDLE_SECONDS  # Idle time changes no response.
                if not is_idle and (compacts or step.method != COMPACT) and (result := runner.step(step)):
                    kind, actual = runner.response_type(step), result.actual
                    responses = tuple(normalize(each, kind, session.mapping) for each in actual.responses)
                    step.outcome = Outcome(responses, actual.status)
                if step.method in WRITES and not store.auth:
                    _observe(store, channel, session.mapping)
                steps.append(step)
                origins.append(index)
    return replace(case, steps=steps), origins


def _observe(store: ObservedStore, channel: grpc.Channel, mapping: IdMapping) -> None:
    found = call_rpc(channel, "KV/Range", RangeRequest(key=b"\0", range_end=b"\0"), RangeResponse, timeout=60)
    for pair in found.kvs:
        pair.create_revision -= mapping.revision
        pair.mod_revision -= mapping.revision
        store.mod_revisions.setdefault(pair.key, set()).add(pair.mod_revision)
    store.revision, store.pairs = found.header.revision - mapping.revision, {pair.key: pair for pair in found.kvs}
