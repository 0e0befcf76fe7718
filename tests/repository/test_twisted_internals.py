"""The installed Twisted still has the private members that pyetcd uses. Twisted's version has no upper bound."""

import inspect
import re

import pytest

from pyetcd.api.http.http1_connection import GatewayChannel
from pyetcd.api.http.request import GatewayRequest
from pyetcd.transport.net.reactor.connector import LoopConnector
from pyetcd.transport.net.reactor.reactor import LoopReactor

PRIVATE_MEMBERS = {
    GatewayChannel: {
        "_buffer", "_command", "_handlingRequest", "_path", "_receivedHeaderSize", "_requestProducer",
        "_respondToBadRequestAndDisconnect", "_send100Continue", "_transferDecoder", "_version", "_waitingForTransport",
    },
    GatewayRequest: {"_cleanup"},
    LoopConnector: {"_makeTransport"},
    LoopReactor: {"_internalReaders"},
}  # fmt: skip


@pytest.mark.parametrize("subclass", PRIVATE_MEMBERS)
def test_subclass_shares_exactly_the_listed_private_members_with_twisted(subclass):
    """A missing name means that Twisted no longer uses it. An extra name is a new dependency or a name collision."""
    bases = [base for base in subclass.__mro__ if base.__module__.startswith("twisted.")]
    used_by_twisted = set(re.findall(r"self\.(_[a-z]\w*)", "".join(map(inspect.getsource, bases))))
    used_by_pyetcd = set(re.findall(r"(?:self\.|def )(_[a-z]\w*)", inspect.getsource(subclass)))
    assert used_by_pyetcd & used_by_twisted == PRIVATE_MEMBERS[subclass]


@pytest.mark.parametrize("subclass", [GatewayChannel, GatewayRequest, LoopConnector])
def test_overridden_private_methods_have_twisteds_parameters(subclass):
    for name in PRIVATE_MEMBERS[subclass] & vars(subclass).keys():
        ours, theirs = (inspect.signature(getattr(each, name)) for each in (subclass, subclass.__base__))
        assert list(ours.parameters) == list(theirs.parameters), name
