"""One table of peer stream requests is checked against both pyetcd and etcd."""

from __future__ import annotations

import http.client
import json
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from pyetcd.consensus.rafthttp.headers import (
    MemberIdentity,
    PeerRejection,
    StreamRequest,
    parse_id,
    parse_sender,
    supports_streams,
    validate_stream_request,
)
from tests.consensus.rafthttp.recorded import recorded
from tests.servers import Server, etcdctl
from tests.upstream_tools import require_tool

SELF, PEER, REMOVED, STRANGER, CLUSTER = 0xA, 0xB, 0xC, 0xD, 0xE
HUNG_UP = PeerRejection(0, "the connection was closed")


class Row(NamedTuple):
    """A stream request that differs from a valid request by ``headers``. A value of None omits the header."""

    path: str
    headers: dict[str, str | None]
    answer: PeerRejection | None


FINE = "msgapp/{peer:x}"
INCOMPATIBLE = PeerRejection(412, "incompatible version")
OTHER_CLUSTER = PeerRejection(412, "cluster ID mismatch")
TABLE = [
    Row(FINE, {}, None),
    Row("message/{peer:x}", {}, None),
    Row(FINE, {"X-Server-Version": "9.0.0"}, None),
    Row(FINE, {"X-Server-Version": "3.0.0"}, None),
    Row(FINE, {"X-Server-Version": "3.7.1-rc.1+build"}, None),
    Row(FINE, {"X-Server-From": "junk"}, None),
    Row(FINE, {"X-PeerURLs": None}, None),
    Row(FINE, {"X-Server-Version": "2.3.0"}, INCOMPATIBLE),
    Row(FINE, {"X-Server-Version": None}, INCOMPATIBLE),
    Row(FINE, {"X-Min-Cluster-Version": None}, None),
    Row(FINE, {"X-Min-Cluster-Version": "3.7.9"}, None),
    Row(FINE, {"X-Min-Cluster-Version": "3.8.0"}, INCOMPATIBLE),
    Row(FINE, {"X-Min-Cluster-Version": "3.8.0", "X-Etcd-Cluster-ID": "1"}, INCOMPATIBLE),
    Row(FINE, {"X-Server-Version": "junk"}, HUNG_UP),
    Row(FINE, {"X-Server-Version": "3.7"}, HUNG_UP),
    Row(FINE, {"X-Min-Cluster-Version": "junk"}, HUNG_UP),
    Row(FINE, {"X-Etcd-Cluster-ID": "1"}, OTHER_CLUSTER),
    Row(FINE, {"X-Etcd-Cluster-ID": None}, OTHER_CLUSTER),
    Row("other/{peer:x}", {"X-Etcd-Cluster-ID": "1"}, OTHER_CLUSTER),
    Row("other/{peer:x}", {}, PeerRejection(404, "invalid path")),
    Row("msgapp/{peer:x}/more", {}, PeerRejection(404, "invalid path")),
    Row("msgapp/junk", {}, PeerRejection(404, "invalid from")),
    Row("msgapp/-1", {}, PeerRejection(404, "invalid from")),
    Row("msgapp/1_0", {}, PeerRejection(404, "invalid from")),
    Row("msgapp/10000000000000000", {}, PeerRejection(404, "invalid from")),
    Row("msgapp/", {}, PeerRejection(404, "invalid from")),
    Row("msgapp/{removed:x}", {"X-Raft-To": "1"}, PeerRejection(410, "removed member")),
    Row("msgapp/{stranger:x}", {"X-Raft-To": "1"}, PeerRejection(404, "error sender not found")),
    Row("msgapp/{own:x}", {}, PeerRejection(404, "error sender not found")),
    Row(FINE, {"X-Raft-To": "1"}, PeerRejection(412, "to field mismatch")),
    Row(FINE, {"X-Raft-To": None}, PeerRejection(412, "to field mismatch")),
]


def names(row: Row) -> str:
    return f"{row.path} {row.headers}"


class Members:
    """The cluster membership that the table assumes."""

    def is_removed(self, id: int) -> bool:
        return id == REMOVED

    def has_peer(self, id: int) -> bool:
        return id == PEER


def request_headers(row: Row, own: int, peer: int, cluster: int) -> dict[str, str]:
    usual = MemberIdentity(peer, cluster, "3.7.1", ("http://127.0.0.1:1",)).request_headers(own)
    return {name: value for name, value in (usual | row.headers).items() if value is not None}


@pytest.mark.parametrize("row", TABLE, ids=names)
def test_peer_stream_request_is_accepted_or_rejected_based_on_its_path_and_headers(row: Row) -> None:
    path = "/raft/stream/" + row.path.format(own=SELF, peer=PEER, removed=REMOVED, stranger=STRANGER)
    headers = {name.lower(): value for name, value in request_headers(row, SELF, PEER, CLUSTER).items()}
    own = MemberIdentity(SELF, CLUSTER, "3.7.1", ())
    if row.answer is HUNG_UP:
        with pytest.raises(ValueError, match="dotted-tri"):
            validate_stream_request(path, headers, own, Members())
    else:
        granted = StreamRequest(row.path.partition("/")[0], PEER)
        assert validate_stream_request(path, headers, own, Members()) == (row.answer or granted)


class Official(NamedTuple):
    """An etcd member that has one peer and has removed another peer."""

    port: int
    ids: dict[str, int]


@pytest.fixture(scope="module")
def official(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Official]:
    require_tool("etcdctl")
    server = Server((str(require_tool("etcd")),), Path(tmp_path_factory.mktemp("official")))
    server.start()
    try:
        ids = {"stranger": STRANGER}
        for who, number in (("removed", 1), ("peer", 2)):
            added = etcdctl(
                server.endpoint, "member", "add", who, "--learner", f"--peer-urls=http://127.0.0.1:{number}", "-w=json"
            )
            answer = json.loads(added.stdout)
            ids |= {"own": answer["header"]["member_id"], "cluster": answer["header"]["cluster_id"]}
            ids[who] = answer["member"]["ID"]
            if who == "removed":
                assert etcdctl(server.endpoint, "member", "remove", f"{ids[who]:x}").returncode == 0
        yield Official(server.peer_port, ids)
    finally:
        server.stop()


@pytest.mark.parametrize("row", TABLE, ids=names)
def test_etcd_answers_each_peer_stream_request_with_the_same_status_and_text_as_pyetcd(
    row: Row, official: Official
) -> None:
    ids = official.ids
    connection = http.client.HTTPConnection("127.0.0.1", official.port, timeout=60)
    try:
        headers = request_headers(row, ids["own"], ids["peer"], ids["cluster"])
        connection.request("GET", "/raft/stream/" + row.path.format(**ids), headers=headers)
        answer = connection.getresponse()
        found = (
            None if answer.status == 200 else PeerRejection(answer.status, answer.read().decode().removesuffix("\n"))
        )
    except (http.client.RemoteDisconnected, ConnectionResetError):
        found = HUNG_UP
    finally:
        connection.close()
    assert found == row.answer


def test_peer_request_headers_match_etcd() -> None:
    for name, to in (("msgapp", True), ("pipeline", False)):
        headers, _ = recorded(f"{name}.request")
        own = MemberIdentity(
            int(headers["x-server-from"], 16),
            int(headers["x-etcd-cluster-id"], 16),
            headers["x-server-version"],
            (headers["x-peerurls"],),
        )
        ours = own.request_headers(int(headers["x-raft-to"], 16) if to else None)
        assert {name.lower(): value for name, value in ours.items()} == {
            name: value for name, value in headers.items() if name.startswith("x-")
        }


@pytest.mark.parametrize(("version", "known"), [("3.7.1", True), ("2.1.0", True), ("2.0.9", False), (None, False)])
def test_streams_require_peer_version_2_1_or_later(version: str | None, known: bool) -> None:
    assert supports_streams({} if version is None else {"x-server-version": version}) == known


def test_sender_is_identified_only_if_both_the_member_id_and_peer_url_headers_are_present() -> None:
    both = {"x-server-from": "1f", "x-peerurls": "http://a:1,http://b:2"}
    assert parse_sender(both) == (31, ("http://a:1", "http://b:2"))
    assert all(parse_sender({name: both[name]}) is None for name in both)


def test_member_ids_are_parsed_as_strict_hexadecimal() -> None:
    assert [parse_id(text) for text in ("a", "A", "0", "", " 1", "0x1", "+1", "\u0661")] == [10, 10, 0, *[None] * 5]
