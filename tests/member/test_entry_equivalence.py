"""Every admitted request has the same effect on the member that received it and on a member that reads the log."""

from random import Random

import pytest

from pyetcd.pb import raft_internal_pb2 as internal
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import varint
from pyetcd.state.apply import entry_codec
from tests.api.rpc.auth_setup import response_class
from tests.fuzz.entry_targets import METHODS, check_lenient_parser, check_replay, path_of
from tests.member.stepped import World
from tests.member.stepped_cluster import SteppedCluster
from tests.pb.unusual_encodings import field, groups, large_requests, nest, put, txn_put, unusual_requests

pytestmark = pytest.mark.all

UNUSUAL = unusual_requests()
ENTRY_TYPES = {
    each.name: each.message_type
    for each in internal.InternalRaftRequest.DESCRIPTOR.fields
    if each.name not in ("ID", "header")
}


def random_message(random, descriptor, depth=0):
    """Encode random fields in any order, with repetitions, wrong wire types, and groups up to the depth limit."""
    pieces = []
    for each in random.choices(descriptor.fields, k=random.randrange(6)) if descriptor.fields else ():
        if each.message_type is not None:
            pieces.append(
                field(each.number, random_message(random, each.message_type, depth + 1) if depth < 4 else b"")
            )
        elif (each.type in (each.TYPE_BYTES, each.TYPE_STRING)) == (random.random() < 0.9):
            pieces.append(field(each.number, random.choice([b"k", b"k", b"root", b"\0", b"z" * 127, b"z" * 16384])))
        else:
            pieces.append(varint(each.number << 3) + varint(random.choice([0, 1, 1, 2, -1, 2**31, 2**63 - 1])))
    if random.random() < 0.5:
        pieces.insert(random.randint(0, len(pieces)), groups(random.choice([1, 100 - depth])))
    return b"".join(pieces)


@pytest.mark.parametrize("path", METHODS)
def test_random_request_has_the_same_effect_when_the_log_is_replayed(path):
    response = response_class(path.rpartition("/")[2]).DESCRIPTOR
    descriptor = response.file.message_types_by_name[response.name.replace("Response", "Request")]
    random = Random(path)
    for user in (None, None, None, "", "k", "root") * (8 if ".KV/" in path else 1):
        check_replay(path, random_message(random, descriptor), user)


@pytest.mark.parametrize("name", ENTRY_TYPES)
def test_lenient_parser_agrees_with_the_library_on_random_requests(name):
    random = Random(name)
    for _ in range(20):
        check_lenient_parser(name, random_message(random, ENTRY_TYPES[name]))


@pytest.mark.parametrize("name", UNUSUAL)
def test_request_at_a_limit_has_the_same_effect_when_the_log_is_replayed(name):
    method, body = UNUSUAL[name]
    code, _ = check_replay(path_of(method), body, "root")
    assert code == 0 or not name.endswith("levels")


def test_large_request_has_the_same_effect_when_the_log_is_replayed():
    codes = [check_replay(path_of(method), body)[0] for method, body in large_requests().values()]
    assert codes == [0, 13, 0, 0, 3]


@pytest.mark.parametrize("body", [nest(txn_put(), 5000), txn_put(put() + groups(10_002))], ids=["levels", "groups"])
def test_transaction_that_an_etcd_member_could_not_decode_is_rejected(body):
    assert check_replay(path_of("KV/Txn"), body)[0] != 0


@pytest.mark.parametrize("name", [name for name in UNUSUAL if "wrong wire type" in name])
def test_normalized_request_has_no_unknown_field_at_any_depth(name):
    method, body = UNUSUAL[name]
    _, request, _ = entry_codec.decode(entry_codec.encode(method[3:].lower(), body, 1))
    assert entry_codec.normalize(request).endswith(put())


def test_followers_apply_a_transaction_at_the_depth_limit_of_the_library():
    cluster = SteppedCluster()
    cluster.second.propose("txn", rpc.TxnRequest.FromString(UNUSUAL["50 levels and an outer group"][1]))
    cluster.run(0.2)
    assert [node.member.store.revision for node in cluster.nodes.values()] == [2, 2, 2]


@pytest.mark.parametrize("name", ENTRY_TYPES)
def test_every_entry_type_has_a_handler(name):
    machine = World().member.machine
    assert name == "authenticate" or name in machine._handlers


@pytest.mark.parametrize("data", [b"\x22\x05\x0a", b"\x22\x01\x7b", b"\x22\x01\x7c", b"\x22\x01\x0f"])
def test_malformed_entry_is_an_error(data):
    with pytest.raises(ValueError, match="protobuf"):
        entry_codec.decode(data)
