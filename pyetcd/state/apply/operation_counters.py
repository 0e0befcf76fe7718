"""Counts the store operations for the ``etcd_mvcc_*_total`` metrics in the way that etcd does."""

from __future__ import annotations


class OperationCounters:
    """The counters of store operations for the metrics. Each operation in a transaction is also counted."""

    __slots__ = ("deletes", "put_bytes", "puts", "ranges", "txns")

    def __init__(self) -> None:
        self.puts = self.deletes = self.ranges = self.txns = 0
        self.put_bytes = 0

    def add_transaction(self, *, puts: int = 0, put_bytes: int = 0, deletes: int = 0, ranges: int = 0) -> None:
        """Count the operations of one store transaction. etcd counts the transaction only if it has several."""
        self.puts += puts
        self.put_bytes += put_bytes
        self.deletes += deletes
        self.ranges += ranges
        self.txns += puts + deletes + ranges > 1

    def add_as_transaction(self, other: OperationCounters) -> None:
        """Count the operations in ``other`` as one store transaction."""
        self.add_transaction(puts=other.puts, put_bytes=other.put_bytes, deletes=other.deletes, ranges=other.ranges)

    def add_previous_read(self) -> None:
        """Count the read with which etcd gets the previous values for a put or a delete outside a transaction."""
        self.ranges += 1
        self.txns += 1
