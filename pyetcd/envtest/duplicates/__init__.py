"""``--find-duplicates``, which compares the objects of a run with lag against those of a run without faults."""
