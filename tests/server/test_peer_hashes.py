"""Parsing a peer's response to a hash request."""

import pytest

from pyetcd.server.corruption.peer_hashes import PeerHash, peer_hash


def test_fields_missing_from_a_peer_hash_response_default_to_zero():
    assert peer_hash({"header": {"revision": 7}, "hash": 5}) == PeerHash(hash=5, compact_revision=0, revision=7)


@pytest.mark.parametrize("response", [None, [], {}, {"header": None}, {"header": {"revision": "7"}}])
def test_malformed_response_raises_value_error(response):
    """The callers treat a ValueError like a peer that did not respond."""
    with pytest.raises(ValueError, match="the hash response has"):
        peer_hash(response)
