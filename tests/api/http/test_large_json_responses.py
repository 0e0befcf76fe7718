"""A large response is converted to JSON in chunks, at any depth of nesting."""

import random

import pytest

from pyetcd.api.http.json_gateway.encode import PIECE_BYTES, UNARY
from pyetcd.api.http.json_gateway.message_schema import schema
from pyetcd.pb import rpc_pb2 as rpc

TXN = schema(rpc.TxnResponse.DESCRIPTOR)


def pairs(rng):
    return [{"key": b"k", "value": bytes(rng.choice((0, 9, 40_000, 70_000)))} for _ in range(rng.randrange(4))]


def transaction(rng, depth):
    kinds = [
        lambda: {"response_range": {"header": {"revision": 7}, "kvs": pairs(rng), "count": rng.randrange(2)}},
        lambda: {"response_delete_range": {"header": {}, "deleted": 1, "prev_kvs": pairs(rng)}},
        lambda: {"response_put": {"prev_kv": next(iter(pairs(rng)), None)}},
        *[lambda: {"response_txn": transaction(rng, depth - 1)}] * min(depth, 2),
    ]
    responses = [rng.choice(kinds)() for _ in range(rng.randrange(4))]
    return {"header": {}, "succeeded": rng.random() < 0.5, "responses": responses}


def split(body, size):
    return [body[at : at + size] for at in range(0, len(body), size)]


@pytest.mark.parametrize("size", [97, 4096, 1 << 30])
def test_nested_transactions_have_the_same_json_in_chunks_as_in_one_piece(size):
    rng = random.Random(size)
    for _ in range(60):
        body = rpc.TxnResponse(**transaction(rng, 3)).SerializeToString()
        assert b"".join(UNARY.encode_chunks(split(body, size), TXN)) == UNARY.encode(body, TXN)


def large_nested_range():
    found = {"response_range": {"kvs": [{"key": b"k", "value": bytes(8000)}] * 200}}
    return rpc.TxnResponse(responses=[{"response_txn": {"responses": [found]}}]).SerializeToString()


def test_a_large_range_in_a_transaction_is_converted_in_small_chunks():
    chunks = UNARY.encode_chunks(split(large_nested_range(), 4096), TXN)
    assert max(map(len, chunks)) < 2 * PIECE_BYTES


def test_a_transaction_that_ends_between_two_keys_is_rejected():
    pair = rpc.RangeResponse(kvs=[{"key": b"k", "value": bytes(8000)}]).ByteSize()
    with pytest.raises(ValueError, match="truncated"):
        list(UNARY.encode_chunks([large_nested_range()[:-pair]], TXN))


@pytest.mark.parametrize("size", [500_000, 500_001, 500_002])
def test_a_large_value_is_converted_in_small_chunks(size):
    pair = {"key": b"k", "version": 3, "value": random.Random(size).randbytes(size), "lease": -5}
    body = rpc.TxnResponse(responses=[{"response_range": {"kvs": [pair, pair], "count": 2}}]).SerializeToString()
    chunks = list(UNARY.encode_chunks([body], TXN))
    assert b"".join(chunks) == UNARY.encode(body, TXN)
    assert max(map(len, chunks)) < 3 * PIECE_BYTES
