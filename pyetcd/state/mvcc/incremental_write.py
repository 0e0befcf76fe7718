"""Applies a very large write in short steps (time slices), while readers still see the previous revision.

The unfinished revision is called a draft. The write goes to the draft's own Store (``RevisionDraft.store``), while
readers keep using the real store (``RevisionDraft.base``).

The draft copies two structures, so changes to these structures do not affect the real store:

- The key tree, which holds the current value of each key.
- The set of deleted keys (``History.dead``).

Both copies are copy-on-write. A leaf of the tree or a chunk of the set is duplicated only when the draft modifies it.

The draft shares two structures, so changes to these structures reach the real store immediately:

- The earlier revisions of each key (``History.revs``).
- The list of changes (``History.changed_revs`` and ``History.changed_keys``).

Sharing is safe for readers, because no read can request the draft's revision yet. Sharing is safe for compactions,
because compactions wait until the draft is finished.

The draft's backend rows are staged in an EarlyBatch (backend.py), which backend reads do not see.

``RevisionDraft.accept`` finishes the draft. The two copies replace the real store's originals, the staged rows become
part of the backend's next commit, and the draft's revision becomes the current revision.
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
        """Make the draft's changes visible to readers, and add the draft's rows to the backend's next commit.

        Return the store's old key tree, which the caller must pass to ``free_tree``.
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
    """Free the key tree ``before``, which is no longer in use, and yield after every few leaves.

    Freeing a million entries in one step would block the event loop for 0.1 seconds.
    """
    while before.leaves:
        del before.leaves[-LEAVES:]
        yield
