"""The delay line and the choice of lost responses."""

import json

import pytest
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport

from pyetcd.envtest.delay_line import MAX_BYTES, DelayLine
from pyetcd.envtest.lost_responses import LostResponses
from pyetcd.envtest.run_directory import RunDirectory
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


@pytest.mark.parametrize("is_client_full", [False, True])
def test_server_is_paused_until_both_the_line_and_the_client_have_room(parts, is_client_full):
    line, clock, client, server = parts
    line.write(bytes(MAX_BYTES))
    (line.pauseProducing if is_client_full else line.resumeProducing)()
    assert server.producerState == "paused"
    clock.advance(2)
    assert (server.producerState == "paused") is is_client_full
    line.resumeProducing()
    assert server.producerState == "producing" and len(client.value()) == MAX_BYTES


def test_seed_repeats_the_losses_despite_other_names_and_resources(tmp_path):
    def statuses(seed, name, *others):
        losses = LostResponses(0.2, seed, RunDirectory(tmp_path))
        response = Response(201, [], json.dumps(owned(name)).encode())
        return [[losses.respond(each, response).status for each in (*others, "pods")].pop() for _ in range(500)]

    assert (first := statuses("1", "a")) == statuses("1", "b", "services") != statuses("2", "a")
    assert 70 < first.count(500) < 130


def test_servers_get_the_same_names_in_any_order_of_packages(tmp_path_factory):
    def names(packages):
        run = RunDirectory(tmp_path_factory.mktemp("run"))
        return {run.create_server_directory(each).name: each for each in packages}

    assert names("aab") == names("baa") and len(names("aab")) == 3
