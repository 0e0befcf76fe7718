"""The search that HashKV and compactions share continues correctly after a large write has replaced the key tree."""

from __future__ import annotations

import pytest

from pyetcd.state.mvcc import hashes
from pyetcd.state.mvcc.incremental_write import RevisionDraft, free_tree
from pyetcd.state.mvcc.key_tree import MAX_LEAF_KEYS
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.mvcc.store import Store


def test_search_finds_an_old_key_if_the_key_tree_is_replaced_between_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hashes, "LEAVES", 1)
    store = Store(MemoryBackend())
    store.put(b"z", b"", 0)
    for number in range(MAX_LEAF_KEYS):
        store.put(b"%04d" % number, b"", 0)
    search = hashes.any_unchanged_since(store, 2)
    next(search)
    list(free_tree(RevisionDraft(store).publish()))
    with pytest.raises(StopIteration) as finished:
        next(search)
    assert finished.value.value is True
