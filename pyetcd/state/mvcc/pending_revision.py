"""Applies a very large write in short steps (time slices), while readers still see the previous revision.

The unfinished revision is called a draft. A draft has its own Store, which has a copy-on-write copy of the real store's
key tree and of its set of deleted keys.

The rest of the history (the earlier revisions and the list of changes) is not copied, so the draft's changes appear in
the real store's history immediately. Readers do not see those changes, because no read can request the draft's revision
yet. Compactions wait until the draft becomes the current revision.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, cast

from pyetcd.state.mvcc.backend import Backend
from pyetcd.state.mvcc.key_tree import LiveTree
from pyetcd.state.mvcc.revision import main_key
from pyetcd.state.mvcc.store import Store

LEAVES: Final = 4
"""The number of replaced leaves that one time slice frees, which is at most 2,000 entries."""


class RevisionDraft:
    """An unfinished revision of the Store ``base``. Readers cannot see the revision yet.

    Do not write to ``base`` until this draft's ``accept`` method has been called.
    """

    def __init__(self, base: Store) -> None:
        assert not base.drafting
        self.base = base
        self.early = base.backend.early_batch(main_key(base.revision + 1))
        self.store = store = Store(cast("Backend", self.early))  # has all the methods that writes need
        store.live, store.history = base.live.draft(), base.history.draft()
        store.hashes, store.compact_revision = base.hashes, base.compact_revision
        store.keys_only_shows_lease = base.keys_only_shows_lease
        store.revision = base.revision
        base.drafting = True

    def accept(self) -> LiveTree:
        """Make this revision current. Its rows become part of the backend's next commit.

        The draft's key tree replaces the store's key tree. Return the replaced tree, to be passed to ``free_tree``.
        """
        base, store = self.base, self.store
        before, base.live = base.live, store.live
        base.history.dead = store.history.dead
        base.history.dead.borrowed = None
        base.revision = store.revision
        base.drafting = False
        self.early.join()
        return before


def free_tree(before: LiveTree) -> Iterator[None]:
    """Free the key tree that ``RevisionDraft.accept`` has replaced, a few leaves at a time.

    Freeing a million entries in one step would block the event loop for 0.1 seconds.
    """
    while before.leaves:
        del before.leaves[-LEAVES:]
        yield
