"""The set of revision keys that a compaction deletes is compared with a plain set."""

from __future__ import annotations

from random import Random

from pyetcd.state.mvcc.compaction_key_set import RevisionKeySet
from pyetcd.state.mvcc.revision import main_key


def test_pruning_a_set_of_revisions_keeps_every_revision_above_the_compact_revision() -> None:
    """The set frees most of the keys that compaction has passed."""
    random = Random(1)
    keys = {main_key(random.randrange(5000)) for _ in range(2000)}
    dropped = RevisionKeySet()
    dropped.update(keys)
    assert set(dropped) == keys
    assert all((main_key(main) in dropped) == (main_key(main) in keys) for main in range(5000))
    last = main_key(2500)
    dropped.release([key for key in keys if key <= last], last)
    assert {key for key in keys if key > last} <= set(dropped) <= {key for key in keys if key >= main_key(2500 - 256)}
