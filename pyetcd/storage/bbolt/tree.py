"""Builds a B+tree from ordered rows, bottom up. Each node is complete before its pages are allocated.

Only one node per level is kept in memory, regardless of the number of rows. Nodes are filled as bbolt fills them for
ascending keys, so a tree has the same size as etcd's after a defragmentation. Every branch has at least two children,
because bbolt's rebalancing relies on that.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from pyetcd.storage.bbolt.page import ELEMENT_BYTES, HEADER, PAGE_SIZE, Row, page_count

FILL_BYTES: Final = PAGE_SIZE * 9 // 10
MIN_KEYS: Final = 2  # the minimum number of keys in a node

Child = tuple[bytes, int]  # first key, page


class LeafNode(NamedTuple):
    """A leaf node with its rows. The node occupies ``pages`` pages, starting at the page ID ``page``."""

    page: int
    pages: int
    rows: list[Row]


class BranchNode(NamedTuple):
    """A branch node with its children. The node occupies ``pages`` pages, starting at the page ID ``page``."""

    page: int
    pages: int
    children: list[Child]


Node = LeafNode | BranchNode


class TreeBuilder:
    """An iterable that builds one B+tree from sorted rows and yields the nodes of the tree.

    The nodes get consecutive pages, starting at the page ID ``next_page``. A TreeBuilder can be iterated only once.
    Afterward, ``root`` is the page ID of the root node, and ``next_page`` is the first unused page ID.
    """

    def __init__(self, rows: Iterable[Row], next_page: int) -> None:
        self.rows = rows
        self.next_page = next_page
        self.root = 0
        self._levels: list[_Level] = []

    def __iter__(self) -> Iterator[Node]:
        lowest = _Level()
        for rows, used in split_into_leaves(self.rows):
            if not self._levels:
                self._levels.append(lowest)
            page, pages = self.next_page, page_count(used)
            self.next_page += pages
            yield LeafNode(page, pages, rows)
            full = lowest.add((rows[0][0], page))
            if full is not None:
                yield from self._finish_branch(full, 0)
        yield from self._finish()

    def _allocate_pages(self, used: int) -> tuple[int, int]:
        page, pages = self.next_page, page_count(used)
        self.next_page += pages
        return page, pages

    def _add_child(self, child: Child, height: int) -> Iterator[Node]:
        """Add the finished node ``child`` to a branch node, and yield any branch nodes that are finished as a result.

        ``height`` is the level of the branch node, where 0 is the level directly above the leaves.
        """
        if height == len(self._levels):
            self._levels.append(_Level())
        full = self._levels[height].add(child)
        if full is not None:
            yield from self._finish_branch(full, height)

    def _finish_branch(self, children: list[Child], height: int) -> Iterator[Node]:
        page, pages = self._allocate_pages(HEADER.size + sum(ELEMENT_BYTES + len(key) for key, _ in children))
        yield BranchNode(page, pages, children)
        yield from self._add_child((children[0][0], page), height + 1)

    def _finish(self) -> Iterator[Node]:
        """Yield the branch nodes that are still being filled, level by level from the bottom, and set the root page."""
        height = 0
        while height < len(self._levels):
            nodes = self._levels[height].finish()
            is_top = height + 1 == len(self._levels)
            if is_top and len(nodes) == 1 and len(nodes[0]) == 1:
                self.root = nodes[0][0][1]
                return
            for children in nodes:
                yield from self._finish_branch(children, height)
            height += 1


class _Level:
    """Groups child nodes into the branch nodes of one level of the tree.

    Call ``add`` for each child, and then call ``finish`` once. Both methods return finished branch nodes, each as a
    list of children.
    """

    __slots__ = ("_children", "_full", "_used")

    def __init__(self) -> None:
        self._full: list[Child] | None = None
        self._children: list[Child] = []
        self._used = HEADER.size

    def add(self, child: Child) -> list[Child] | None:
        """Add a child to this level. If a branch node is now ready to be written, return its children."""
        need = ELEMENT_BYTES + len(child[0])
        finished = None
        if self._used + need > FILL_BYTES and len(self._children) >= MIN_KEYS:
            # Keep the node that has just filled up, and release the previous full node. Every branch node needs at
            # least two children, so the last node of the level may have to take a child from the node before it.
            finished, self._full = self._full, self._children
            self._children, self._used = [], HEADER.size
        self._children.append(child)
        self._used += need
        return finished

    def finish(self) -> list[list[Child]]:
        """Return the last one or two branch nodes of this level, each as a list of children.

        The caller must have added all children. If the last node has too few children, this method moves one child over
        from the preceding node, or merges the two nodes.
        """
        if self._full is None:
            return [self._children]
        if len(self._children) >= MIN_KEYS:
            return [self._full, self._children]
        if len(self._full) > MIN_KEYS:
            return [self._full[:-1], [self._full[-1], *self._children]]
        return [self._full + self._children]


def split_into_leaves(rows: Iterable[Row]) -> Iterator[tuple[list[Row], int]]:
    """Yield the rows of each leaf, together with the number of bytes that the leaf uses."""
    node: list[Row] = []
    used = HEADER.size
    for row in rows:
        need = ELEMENT_BYTES + len(row[0]) + len(row[1])
        if used + need > FILL_BYTES and len(node) >= MIN_KEYS:
            yield node, used
            node, used = [], HEADER.size
        node.append(row)
        used += need
    if node:
        yield node, used
