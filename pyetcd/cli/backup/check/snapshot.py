"""Checks a snapshot file from an archive or from another tool, and counts its keys by prefix."""

from __future__ import annotations

from collections import Counter
from functools import cache
from pathlib import Path

from pyetcd.backup.prefix_grouping import prefix_for_key
from pyetcd.cli.backup.check.findings import Findings
from pyetcd.go_compat.sizes import human_bytes
from pyetcd.server.datadir.state_at_revision import key_rows, snapshot_state
from pyetcd.server.serve_past_revision import in_memory
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.store import Store
from pyetcd.storage.bbolt.reader import BboltReader, CorruptBboltFile
from pyetcd.storage.bbolt.snapshot_file import check_digest, has_digest, read_status

LINES = 30


def check_snapshot(path: Path, findings: Findings) -> None:
    """Read the entire snapshot file, and load it as a server would.

    Raises CorruptBboltFile if the file is corrupt or is not an etcd snapshot, and OSError if the file cannot be read.
    """
    _check_file(str(path), findings)
    state = snapshot_state(path)
    store = Store(in_memory(state))
    store.load()
    findings.print_result("ok", f"restored revision {state.revision} (HashKV {store.hash_kv(0).hash})")


def _check_file(path: str, findings: Findings) -> None:
    with BboltReader(path) as reader:
        if Bucket.KEY not in reader.buckets:
            raise CorruptBboltFile(f"{path} is a bbolt database, but it is not an etcd snapshot")
    if has_digest(path):
        check_digest(path)
    else:
        findings.print_result("-", "the file has no SHA-256 checksum, so corrupt values cannot be detected")
    read_status(path)


def count_keys(path: Path, findings: Findings) -> Counter[str]:
    """Print the number and total size of a snapshot's keys, grouped by prefix. Deleted keys do not count.

    Return the number of keys for each prefix.
    """
    keys, sizes = _by_prefix(path)
    largest = [(name, count, sizes[name]) for name, count in keys.most_common(LINES)]
    for name, count, size in [("all", keys.total(), sizes.total()), *largest]:
        findings.print_result("", f"{count:>9} keys {human_bytes(size):>8}  {name}")
    if len(keys) > LINES:
        findings.print_result("", f"the {len(keys) - LINES} prefixes with the fewest keys are not shown")
    return keys


def _by_prefix(path: Path) -> tuple[Counter[str], Counter[str]]:
    last = {kv.key: 0 if is_delete else len(kv.key) + len(kv.value) for is_delete, kv in key_rows(path)}
    keys, sizes, prefix_for_directory = Counter[str](), Counter[str](), cache(prefix_for_key)
    for key, size in last.items():
        if size:
            prefix = prefix_for_directory(key[: key.rfind(b"/") + 1])
            keys[prefix] += 1
            sizes[prefix] += size
    return keys, sizes
