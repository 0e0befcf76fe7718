"""Failover between the URLs of a peer."""

import pytest

from pyetcd.consensus.rafthttp.dialer import Dialer
from pyetcd.consensus.rafthttp.urls import Urls


def test_connection_to_a_peer_without_urls_fails_with_an_error_that_is_retried():
    urls = Urls([])
    with pytest.raises(ConnectionError, match="expected a peer URL"):
        Dialer(None, 1).connect(urls.current, None).send(None)
    urls.failed(urls.current)
    assert urls.replace(["http://peer:2380"])
    assert urls.current == "http://peer:2380"
