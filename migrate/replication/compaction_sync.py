"""Replicate the source's compactions to the mirror.

The mirror must compact at the same revision as the source, or their hashes cannot be compared. A watch does not report
compactions, so this module polls for them.
"""

from __future__ import annotations

from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.compaction import is_revision_compacted

from ..mirror_interface import Replica


def sync_compaction(source: ClusterClient, replica: Replica) -> None:
    """Compact the mirror to the source's compact revision.

    If the source has not compacted since the mirror's last compaction, the function sends only one small read to the
    source. Otherwise, the function finds the compact revision with a binary search, which takes about twenty reads.
    """
    low, high = max(replica.compact_revision, 1), replica.revision
    if low >= high or not is_revision_compacted(source, low):
        return
    while low < high:  # binary search for the first revision that is not compacted
        middle = (low + high) // 2
        if is_revision_compacted(source, middle):
            low = middle + 1
        else:
            high = middle
    if high > replica.compact_revision and not is_revision_compacted(source, high):
        source.identity.check_still_same()  # check that the responses came from the source
        replica.compact(high)
