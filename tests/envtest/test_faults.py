"""The delay line and the choice of lost responses."""

import json

import pytest
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport

from pyetcd.envtest.delay_line import MEMORY_BYTES, DelayLine
from pyetcd.envtest.lost_responses import LostResponses
from pyetcd.envtest.run_directory import RunDirectory, RunSettings
from pyetcd.testing.kubernetes.proxy.connection import Response
from tests.envtest.runs import owned


@pytest.fixture
def parts():
    clock, client, server = Clock(), StringTransport(), StringTransport()
    line = DelayLine(clock, client, server)
    line.seconds = 2
    return line, clock, client, server


def test_delays_do_not_add_up_and_a_close_waits_for_the_last_byte(parts):
    line, clock, client, _ = parts
    line.write(b"a")
    clock.advance(1)
    line.write(b"b")
    line.seconds = 0
    line.write(b"c")
    line.loseConnection()
    for expected in ((b"", False), (b"a", False), (b"abc", True)):
        assert (client.value(), client.disconnecting) == expected
        clock.advance(1)


def test_burst_waits_outside_memory_and_only_a_full_client_pauses_the_server(parts):
    line, clock, client, server = parts
    chunks = [bytes([number]) * (MEMORY_BYTES // 10) for number in range(100)]
    for chunk in chunks:
        line.write(chunk)
    assert server.producerState == "producing" and line._later._writing.name is not None
    line.pauseProducing()
    line.loseConnection()
    clock.advance(2)
    assert (server.producerState, client.value()) == ("paused", b"")
    line.resumeProducing()
    assert client.disconnecting and client.value() == b"".join(chunks)


def test_seed_repeats_the_losses_despite_other_names_resources_and_failed_starts(tmp_path_factory):
    def statuses(seed, name, *others):
        run = RunDirectory(tmp_path_factory.mktemp("run"))
        for _ in range(1 + len(others)):
            losses = LostResponses(RunSettings(lost_share=0.2, seed=seed), run, None)
        response = Response(201, [], json.dumps(owned(name)).encode())
        return [[losses.respond(each, response).status for each in (*others, "pods")].pop() for _ in range(500)]

    assert (first := statuses(1, "a")) == statuses(1, "b", "services") != statuses(2, "a")
    assert 70 < first.count(500) < 130


def test_servers_get_the_same_names_in_any_order_of_packages(tmp_path_factory):
    def names(packages):
        run = RunDirectory(tmp_path_factory.mktemp("run"))
        return {run.claim_name(each): each for each in packages}

    assert names("aab") == names("baa") and len(names("aab")) == 3
