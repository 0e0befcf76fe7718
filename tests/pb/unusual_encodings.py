"""Encoded requests at the limits of depth, count and size, and encodings that protobuf parsers treat differently."""

from pyetcd.pb.varint import varint


def field(number, body):
    return varint(number << 3 | 2) + varint(len(body)) + body


def groups(levels):
    """Return nested groups with the unknown field number 15."""
    return b"\x7b" * levels + b"\x7c" * levels


def put(key=b"k", value=b"v"):
    return field(1, key) + field(2, value)


def txn_put(body=None):
    return field(2, field(2, body or put()))


def nest(txn, levels):
    """Wrap a transaction so that the result has ``levels`` levels above its operations."""
    for _ in range(levels - 1):
        txn = field(2, field(4, txn))
    return txn


def wide(operations, width=16):
    """Arrange encoded operations in a tree, so that a large number of them is within --max-txn-ops."""
    while len(operations) > width:
        operations = [nest(b"".join(operations[at : at + width]), 2) for at in range(0, len(operations), width)]
    return b"".join(operations)


def unusual_requests():
    """Return ``(method, body)`` by name. Each request is small."""
    found = {}
    for levels in (49, 50, 51, 100, 128, 129, 489, 2000, 4999):
        found[f"{levels} levels"] = "KV/Txn", nest(txn_put(), levels)
        found[f"{levels} levels and an outer group"] = "KV/Txn", nest(txn_put(), levels) + groups(1)
        found[f"{levels} levels and a wrong wire type"] = "KV/Txn", nest(txn_put(put() + b"\x10\x01"), levels)
    for levels in (99, 100, 101, 9000, 60_000):
        found[f"put with {levels} groups"] = "KV/Put", put() + groups(levels)
        found[f"transaction with {levels} groups"] = "KV/Txn", txn_put(put() + groups(levels))
    return found | {
        "mismatched end of a group": ("KV/Put", put() + b"\x7b\x74"),
        "wrong wire type": ("KV/Put", put() + b"\x10\x01"),
        "repeated oneof field": ("KV/Txn", field(2, field(2, put(b"merged")) + field(2, field(2, b"second")))),
        "padded tag": ("KV/Put", put() + b"\xf8\x80\x80\x80\x80\x00\x01"),
        "padded length": ("KV/Put", put() + b"\x7a\x80\x80\x80\x80\x80\x80\x00"),
        "fixed-size unknown fields": ("KV/Put", put() + groups(200) + b"\x79" + bytes(8) + b"\x7d" + bytes(4)),
        "invalid UTF-8": ("Auth/RoleAdd", field(1, b"\xff")),
    }


def large_requests():
    puts = [txn_put(field(1, b"%d" % number)) for number in range(55_000)]
    deletes = [field(2, field(3, field(1, b"x%d" % number))) for number in range(30_000)]
    return {
        "50 levels and 55,000 puts": ("KV/Txn", nest(wide(puts), 47)),
        "60 levels and 55,000 puts": ("KV/Txn", nest(wide(puts), 57)),
        "30,000 deletes and 30,000 puts": ("KV/Txn", wide(deletes + puts[:30_000])),
        **{f"{size} bytes": ("KV/Put", put(value=bytes(size))) for size in (1_572_820, 1_572_864)},
    }
