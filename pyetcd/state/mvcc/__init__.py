"""The multi-version key-value store: revisions, the index, compaction and hashes.

This package performs I/O only through the Backend interface.
"""

from pyetcd.state.mvcc.backend import Backend, Bucket
from pyetcd.state.mvcc.compaction import Compaction
from pyetcd.state.mvcc.hashes import HashResult
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.mvcc.range import RangeStreamCursor
from pyetcd.state.mvcc.range_types import Change, Query, RangeResult
from pyetcd.state.mvcc.response_chunks import Rope
from pyetcd.state.mvcc.store import Store, WriteTxn

__all__ = [
    "Backend",
    "Bucket",
    "Change",
    "Compaction",
    "HashResult",
    "MemoryBackend",
    "Query",
    "RangeResult",
    "RangeStreamCursor",
    "Rope",
    "Store",
    "WriteTxn",
]
