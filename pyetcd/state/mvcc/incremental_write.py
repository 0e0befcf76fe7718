"""Applies a very large write in short steps (time slices), while readers still see the previous revision.

The unfinished revision is called a draft. The write goes to the draft's own Store (``RevisionDraft.store``), while
readers keep using the real store (``RevisionDraft.base``). The two stores are related as follows:

- The draft has its own copies of the key tree and of the set of deleted keys (``History.deleted_keys``). Both copies
  are copy-on-write, so only the parts that the draft modifies are duplicated.
- The stores share the rest of the History: the earlier revisions of each key, and the ordered list of all changes.
  Sharing is safe, because no read can request the draft's revision yet, and compactions wait for the draft to finish.
- The draft writes its backend rows to a StagedBatch (backend.py), which backend reads do not see.

``RevisionDraft.publish`` finishes the draft. The draft's copies replace the originals, its rows join the backend's next
commit, and its revision becomes the current revision.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, cast

from pyetcd.state.mvcc.backend import Backend
from pyetcd.state.mvcc.key_tree import KeyTree
from pyetcd.state.mvcc.revision import main_key
from pyetcd.state.mvcc.store import Store

LEAVES: Final = 4
"""The number of replaced leaves that one time slice frees, which is at most 2,000 entries."""


class RevisionDraft:
    """An unfinished revision of the Store ``base``. Readers cannot see the revision yet.

    Do not write to ``base`` until this draft's ``publish`` method has been called.
    """

    def __init__(self, base: Store) -> None:
        assert not base.has_draft
        self.base = base
        self.batch = base.backend.begin_staged_batch(main_key(base.revision + 1))
        self.store = store = Store(cast("Backend", self.batch), base.values)  # has all the methods that writes need
        store.live, store.history = base.live.copy_on_write(), base.history.copy_on_write()
        store.hashes, store.compact_revision = base.hashes, base.compact_revision
        store.keys_only_shows_lease = base.keys_only_shows_lease
        store.revision = base.revision
        base.has_draft = store.has_draft = True

    def publish(self) -> KeyTree:
        """Make the draft's changes visible to readers, and add the draft's rows to the backend's next commit.

        Return the store's old key tree, which the caller must pass to ``free_tree``.
        """
        base, store = self.base, self.store
        old_tree, base.live = base.live, store.live
        kept = set(base.live.leaves)  # The next write waits for free_tree, so it must not visit the shared leaves.
        old_tree.leaves = [leaf for leaf in old_tree.leaves if leaf not in kept]
        base.history.deleted_keys = store.history.deleted_keys
        base.history.deleted_keys.shared_chunks = None
        base.revision = store.revision
        base.has_draft = False
        self.batch.publish()
        return old_tree


def free_tree(old_tree: KeyTree) -> Iterator[None]:
    """Free a key tree that is no longer in use, and yield after every few leaves.

    Freeing a million entries in one step would block the event loop for 0.1 seconds.
    """
    while old_tree.leaves:
        del old_tree.leaves[-LEAVES:]
        yield
