"""The set of revision keys that a compaction deletes is compared with a plain set."""

from __future__ import annotations

from random import Random

from pyetcd.state.mvcc.revision import main_key
from pyetcd.state.mvcc.revision_keys import RevisionKeySet


def test_set_holds_the_added_keys_and_frees_only_keys_up_to_the_compaction_position() -> None:
    random = Random(1)
    keys = {main_key(random.randrange(5000)) for _ in range(2000)}
    dropped = RevisionKeySet()
    dropped.update(keys)
    assert set(dropped) == keys
    assert all((main_key(main) in dropped) == (main_key(main) in keys) for main in range(5000))
    last = main_key(2500)
    dropped.forget([key for key in keys if key <= last], last)
    assert {key for key in keys if key > last} <= set(dropped) <= {key for key in keys if key >= main_key(2500 - 256)}
