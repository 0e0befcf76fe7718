"""A member reloads its users from a snapshot, without applying the entries that changed them."""

import random

import pytest

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.auth.store import ROOT, AuthStore
from pyetcd.state.auth.tokens import NoTokens, SimpleTokens
from pyetcd.state.mvcc.memory_backend import MemoryBackend


@pytest.fixture
def leader():
    leader = AuthStore(MemoryBackend(), NoTokens())
    leader.load()
    leader.add_role(ROOT)
    for name in (ROOT, "alice"):
        leader.add_user(rpc.AuthUserAddRequest(name=name, options={"no_password": True}))
    leader.grant_role(ROOT, ROOT)
    leader.enable()
    return leader


@pytest.fixture
def follower(leader):
    """A member that shares the leader's backend, so that reloading has the effect of a snapshot."""
    follower = AuthStore(leader._backend, SimpleTokens(10, lambda: 0.0, random.Random(1).randbytes))
    follower.load()
    return follower


def token_survives_reload(follower, change):
    token = follower.tokens.assign("alice", follower.revision, follower.tokens.prefix(), 5).encode()
    change()
    follower.load()
    return follower.tokens.find(token, follower.revision) is not None


def test_token_is_invalid_after_installing_a_snapshot_in_which_the_user_is_deleted(leader, follower):
    assert not token_survives_reload(follower, lambda: leader.delete_user("alice"))


def test_installing_a_snapshot_invalidates_tokens_if_auth_was_disabled_and_reenabled(leader, follower):
    assert not token_survives_reload(follower, lambda: (leader.disable(), leader.enable()))


def test_installing_a_snapshot_keeps_tokens_valid_if_auth_data_is_unchanged(follower):
    assert token_survives_reload(follower, lambda: None)
