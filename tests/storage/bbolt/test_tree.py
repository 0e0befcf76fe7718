"""Invariants of a B+tree that is built from sorted rows."""

from __future__ import annotations

from itertools import pairwise

from hypothesis import given
from hypothesis import strategies as st

from pyetcd.storage.bbolt.page import ELEMENT_BYTES, HEADER, PAGE_SIZE, Row
from pyetcd.storage.bbolt.tree import BranchNode, LeafNode, Node, TreeBuilder

FIRST = 7
sizes = st.tuples(st.sampled_from((8, 9, 300, 1800, 9000)), st.sampled_from((0, 1, 300, 1700, 5000)))
rows_of_any_size = st.lists(sizes, min_size=1, max_size=400).map(
    lambda drawn: [(at.to_bytes(8, "big").ljust(key, b"k"), bytes(value)) for at, (key, value) in enumerate(drawn)]
)


def used(node: Node) -> int:
    if isinstance(node, LeafNode):
        return HEADER.size + sum(ELEMENT_BYTES + len(key) + len(value) for key, value in node.rows)
    return HEADER.size + sum(ELEMENT_BYTES + len(key) for key, _ in node.children)


def walk(nodes: dict[int, Node], page: int) -> tuple[list[Row], int]:
    """Return all rows below a node, and the height of the node.

    Check that each branch lists its children's first keys.
    """
    node = nodes.pop(page)
    if isinstance(node, LeafNode):
        return node.rows, 1
    rows, heights = [], set()
    for key, child in node.children:
        below, height = walk(nodes, child)
        assert below[0][0] == key
        rows += below
        heights.add(height)
    assert len(heights) == 1
    return rows, heights.pop() + 1


@given(rows_of_any_size)
def test_walking_the_tree_visits_every_row_exactly_once_in_key_order(rows: list[Row]) -> None:
    tree = TreeBuilder(rows, FIRST)
    nodes = {node.page: node for node in tree}
    found, _ = walk(nodes, tree.root)
    assert found == rows
    assert not nodes


@given(rows_of_any_size)
def test_btree_nodes_are_stored_consecutively_without_wasted_pages(rows: list[Row]) -> None:
    tree = TreeBuilder(rows, FIRST)
    nodes = list(tree)
    at = FIRST
    for node in nodes:
        assert node.page == at
        assert (node.pages - 1) * PAGE_SIZE < used(node) <= node.pages * PAGE_SIZE
        at += node.pages
    assert at == tree.next_page
    assert tree.root == nodes[-1].page


@given(rows_of_any_size)
def test_every_branch_node_has_at_least_two_children(rows: list[Row]) -> None:
    branches = [node for node in TreeBuilder(rows, FIRST) if isinstance(node, BranchNode)]
    assert all(len(branch.children) >= 2 for branch in branches)


@given(rows_of_any_size)
def test_tree_builder_fills_each_leaf_page_before_starting_the_next_page(rows: list[Row]) -> None:
    leaves = [node for node in TreeBuilder(rows, FIRST) if isinstance(node, LeafNode)]
    for left, right in pairwise(leaves):
        first = ELEMENT_BYTES + len(right.rows[0][0]) + len(right.rows[0][1])
        assert used(left) + first > PAGE_SIZE * 9 // 10


def test_tree_of_a_million_small_rows_has_three_levels_and_the_minimum_number_of_leaves() -> None:
    rows = ((at.to_bytes(8, "big"), b"") for at in range(1_000_000))
    tree = TreeBuilder(rows, FIRST)
    nodes = list(tree)
    assert sum(len(node.rows) for node in nodes if isinstance(node, LeafNode)) == 1_000_000
    assert sum(isinstance(node, LeafNode) for node in nodes) == -(-1_000_000 // ((PAGE_SIZE * 9 // 10 - 16) // 24))
    _, height = walk({node.page: node for node in nodes}, tree.root)
    assert height == 3
