"""Store archives in directories or buckets, lock them for writing, and check which cluster they belong to."""
