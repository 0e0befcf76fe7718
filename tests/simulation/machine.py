"""Loads the state machine of a member from any backend."""

from __future__ import annotations

from pyetcd.server.bootstrap import leased_keys
from pyetcd.state.apply.state_machine import StateMachine
from pyetcd.state.auth.store import AuthStore
from pyetcd.state.auth.tokens import NoTokens, TokenProvider
from pyetcd.state.cluster.alarms import Alarms
from pyetcd.state.cluster.membership import Membership
from pyetcd.state.lease.lessor import Lessor
from pyetcd.state.mvcc.backend import Backend
from pyetcd.state.mvcc.store import Store
from pyetcd.state.mvcc.value_cache import UNLIMITED, ValueCache

CLUSTER_ID = 0x5678


def load_machine(
    backend: Backend,
    checkpoint_interval: float | None = None,
    tokens: TokenProvider | None = None,
    cache_bytes: int = UNLIMITED,
) -> StateMachine:
    """Load a state machine as server/bootstrap.py does. ``checkpoint_interval`` applies to lease checkpoints."""
    store = Store(backend, ValueCache(cache_bytes))
    store.load()
    lessor = Lessor(backend, checkpoint_interval=checkpoint_interval)
    lessor.load(leased_keys(store))
    alarms = Alarms(backend)
    alarms.load()
    membership = Membership(backend, CLUSTER_ID)
    membership.load()
    auth = AuthStore(backend, NoTokens() if tokens is None else tokens)
    auth.load()
    return StateMachine(store, lessor, alarms, membership, auth)
