"""Reproduces etcd's permission check for inverted ranges, which are ranges [key, end) with end <= key.

Such a range contains no keys, but etcd still looks the range up in its tree of granted intervals. Whether etcd allows
the request depends on the shape of the tree, and therefore on the order of the grants. Even an allowed request reads or
writes no data. This module exists only so that pyetcd allows and denies the same requests as etcd (conformance case
auth/inverted_ranges). permissions.py checks all other requests.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

Interval = tuple[bytes, bytes | None]
_End = tuple[bool, bytes]  # an open end sorts after every other end


class _Node:
    __slots__ = ("end", "left", "max_end", "parent", "red", "right", "start")

    def __init__(self, start: bytes, end: _End, parent: _Node | None) -> None:
        self.start = start
        self.end = end
        self.max_end = end  # the greatest end in this subtree, once the tree is complete
        self.parent = parent
        self.left: _Node | None = None
        self.right: _Node | None = None
        self.red = True


class GrantTree:
    """A red-black tree of the key ranges that a user has permission to access.

    The ranges are inserted in the given order. The algorithm is from Cormen et al., chapter 13.
    """

    def __init__(self, intervals: Iterable[Interval]) -> None:
        self._root: _Node | None = None
        for start, end in intervals:
            self._insert(start, as_end(end))
        self._complete()

    def allows(self, key: bytes, end: bytes) -> bool:
        """Return whether etcd would let a user with these grants access an inverted range (one with end <= key)."""
        wanted = as_end(end)
        first: bytes | None = None
        reached = as_end(b"")
        for node in _walk(self._root, key, end):
            if first is None:
                first, reached = node.start, node.end
            elif reached < as_end(node.start):
                return False
            else:
                reached = max(reached, node.end)
        return first is not None and first <= key and reached >= wanted

    # -- red-black tree -----------------------------------------------------------------------------------------

    def _insert(self, start: bytes, end: _End) -> None:
        parent: _Node | None = None
        at = self._root
        while at is not None:
            parent, at = at, at.left if (start, end) < (at.start, at.end) else at.right
        node = _Node(start, end, parent)
        if parent is None:
            self._root = node
        elif (start, end) < (parent.start, parent.end):
            parent.left = node
        else:
            parent.right = node
        self._recolor(node)

    def _complete(self) -> None:
        if self._root is not None:
            _update_max_end(self._root)

    def _recolor(self, node: _Node) -> None:
        while (parent := node.parent) is not None and parent.red:
            above = parent.parent
            assert above is not None  # a red node is not the root
            is_left = parent is above.left
            uncle = above.right if is_left else above.left
            if uncle is not None and uncle.red:
                uncle.red = parent.red = False
                above.red = True
                node = above
                continue
            if node is (parent.right if is_left else parent.left):
                self._rotate(parent, to_left=is_left)
                node, parent = parent, node
            parent.red = False
            above.red = True
            self._rotate(above, to_left=not is_left)
        assert self._root is not None
        self._root.red = False

    def _rotate(self, node: _Node, *, to_left: bool) -> None:
        """Rotate the tree at ``node``, to the left if ``to_left`` is true and otherwise to the right."""
        up = node.right if to_left else node.left
        assert up is not None
        inner = up.left if to_left else up.right
        if to_left:
            node.right, up.left = inner, node
        else:
            node.left, up.right = inner, node
        if inner is not None:
            inner.parent = node
        above = up.parent = node.parent
        if above is None:
            self._root = up
        elif above.left is node:
            above.left = up
        else:
            above.right = up
        node.parent = up


def as_end(end: bytes | None) -> _End:
    return (end is None, end or b"")


def _update_max_end(node: _Node) -> _End:
    """Set the attribute ``max_end`` of ``node`` and of all its descendants, and return ``node.max_end``.

    A node's ``max_end`` is the highest range end in that node's subtree.
    """
    node.max_end = max([node.end, *(_update_max_end(child) for child in (node.left, node.right) if child is not None)])
    return node.max_end


def _walk(node: _Node | None, key: bytes, end: bytes) -> Iterator[_Node]:
    """Yield the nodes whose ranges etcd's interval tree would report as overlapping [key, end)."""
    if node is None:
        return
    if key < node.start and end <= node.start:
        yield from _walk(node.left, key, end)
    elif as_end(key) >= node.end:
        # This pruning is correct for ordinary ranges, but not for inverted ranges.
        if node.start < end and (node.start >= key or node.max_end > as_end(key)):
            yield from _walk(node.left, key, end)
            yield from _walk(node.right, key, end)
    else:
        yield from _walk(node.left, key, end)
        yield node
        yield from _walk(node.right, key, end)
