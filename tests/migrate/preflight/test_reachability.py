"""A mirror that listens only on localhost cannot serve the clients of a source on another address."""

from unittest.mock import Mock

import pytest
from pyetcd.migrate.preflight.context import Context
from pyetcd.migrate.preflight.table import REACHABILITY, run_checks

from pyetcd.pb import rpc_pb2 as rpc

LOCAL, REMOTE = "http://localhost:2379", "http://192.0.2.1:2379"


@pytest.mark.parametrize("step", ["plan", "start", "cutover"])
@pytest.mark.parametrize(
    ("given", "advertised", "listens", "proxy", "warns"),
    [
        (LOCAL, LOCAL, [LOCAL], None, False),
        (REMOTE, LOCAL, [LOCAL], None, True),
        (LOCAL, REMOTE, [LOCAL, "http://[::1]:2380"], None, True),
        (REMOTE, REMOTE, ["http://0.0.0.0:4379", LOCAL], None, False),
        (REMOTE, REMOTE, [LOCAL], Mock(), False),
        (REMOTE, REMOTE, [], None, False),
    ],
)
def test_mirror_on_localhost_warns_only_if_clients_can_be_elsewhere(step, given, advertised, listens, proxy, warns):
    client = Mock(endpoints=[given])
    client.call.return_value = rpc.MemberListResponse(members=[rpc.Member(clientURLs=[advertised])])
    context = Context(step=step, source=Mock(client=client, problem=""), listen_urls=listens, proxy=proxy)
    assert [REMOTE in each.text for each in run_checks(context, checks=[REACHABILITY])] == [True] * warns
