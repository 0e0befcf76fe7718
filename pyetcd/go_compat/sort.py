"""Sort the keys of a Range response so that ties end up in the same order as in etcd.

A tie occurs if, for example, a client sorts by version and two keys have the same version. etcd sorts with Go's
``sort.Sort``, which is not stable for more than twelve entries, so Python's stable sort would order ties differently.

Go's algorithm is pattern-defeating quicksort. It is deterministic, because its random number generator is seeded with
the length of the range. This module follows that algorithm step by step, and therefore produces the same order. It is
used only for input with ties, because every correct sort agrees on other input.
"""

from __future__ import annotations

from collections.abc import Generator

Pair = tuple[int, bytes]  # (rank, entry); only the ranks are compared
Steps = Generator[None, None, None]

_INSERTION = 12  # ranges up to this length use insertion sort
_NINTHER = 50  # from this length, the pivot is chosen from nine candidates and misplaced neighbors are shifted
_SHIFTS = 5
_MASK64 = (1 << 64) - 1


def sort_like_go(data: list[Pair]) -> Steps:
    """Sort ``data`` in place as Go's ``sort.Sort`` does. Yield after each partition, so that other work can run."""
    yield from _quicksort(data, 0, len(data), len(data).bit_length())


def _quicksort(data: list[Pair], a: int, b: int, bad_allowed: int) -> Steps:
    balanced = partitioned = True
    while b - a > _INSERTION:
        if bad_allowed == 0:
            _heapsort(data, a, b)
            return
        if not balanced:
            _break_patterns(data, a, b)
            bad_allowed -= 1
        pivot, swaps = _choose_pivot(data, a, b)
        if swaps == 12:  # every comparison was out of order, so the range is probably descending
            data[a:b] = data[a:b][::-1]
            pivot, swaps = b - 1 - (pivot - a), 0
        if balanced and partitioned and swaps == 0 and _partial_insertion_sort(data, a, b):
            return
        if a > 0 and data[a - 1][0] >= data[pivot][0]:
            a = _partition_equal(data, a, b, pivot)
            continue
        middle, partitioned = _partition(data, a, b, pivot)
        balanced = min(middle - a, b - middle) >= (b - a) // 8
        yield
        if middle - a < b - middle:
            yield from _quicksort(data, a, middle, bad_allowed)
            a = middle + 1
        else:
            yield from _quicksort(data, middle + 1, b, bad_allowed)
            b = middle
    _insertion_sort(data, a, b)


def _insertion_sort(data: list[Pair], a: int, b: int) -> None:
    """Sort a short range with Python's stable sort, which gives the same result as Go's insertion sort."""
    data[a:b] = sorted(data[a:b], key=lambda pair: pair[0])


def _break_patterns(data: list[Pair], a: int, b: int) -> None:
    """Swap three entries near the middle of ``data[a:b]`` with entries at pseudorandom positions.

    The swaps break up a pattern that causes bad pivots. The random generator is seeded with the length of the range.
    """
    length = b - a
    state, mask = length, (1 << length.bit_length()) - 1
    middle = a + length // 4 * 2
    for at in (middle - 1, middle, middle + 1):
        state ^= state << 13 & _MASK64
        state ^= state >> 7
        state ^= state << 17 & _MASK64
        other = state & mask
        if other >= length:
            other -= length
        data[at], data[a + other] = data[a + other], data[at]


def _choose_pivot(data: list[Pair], a: int, b: int) -> tuple[int, int]:
    """Choose a pivot for ``data[a:b]`` without moving any entries, and return ``(pivot index, count)``.

    The count is the number of comparisons that found two entries out of order. A count of 0 suggests that the range is
    ascending. The maximum count, 12, suggests that the range is descending.
    """
    quarter, swaps = (b - a) // 4, 0
    # The pivot is the median of three candidates. In a long range, each candidate is itself the median of three
    # neighboring entries.
    positions = [a + quarter, a + quarter * 2, a + quarter * 3]
    if b - a >= _NINTHER:
        for n, at in enumerate(positions):
            positions[n], more = _median(data, at - 1, at, at + 1)
            swaps += more
    pivot, more = _median(data, *positions)
    return pivot, swaps + more


def _median(data: list[Pair], a: int, b: int, c: int) -> tuple[int, int]:
    swaps = 0
    if data[b][0] < data[a][0]:
        a, b, swaps = b, a, swaps + 1
    if data[c][0] < data[b][0]:
        b, c, swaps = c, b, swaps + 1
    if data[b][0] < data[a][0]:
        a, b, swaps = b, a, swaps + 1
    return b, swaps


def _partial_insertion_sort(data: list[Pair], a: int, b: int) -> bool:
    """Try to sort a nearly sorted range by moving up to five misplaced entries. Return whether the range is sorted.

    If the range has fewer than 50 entries (``_NINTHER``), the function only checks the order and moves nothing.
    """
    i = a + 1
    for _ in range(_SHIFTS):
        while i < b and data[i][0] >= data[i - 1][0]:
            i += 1
        if i == b:
            return True
        if b - a < _NINTHER:
            return False
        data[i], data[i - 1] = data[i - 1], data[i]
        if i - a >= 2:
            _shift_entry(data, range(i - 1, 0, -1))
        if b - i >= 2:
            _shift_entry(data, range(i + 1, b))
    return False


def _shift_entry(data: list[Pair], positions: range) -> None:
    """Move one entry left or right toward its sorted position.

    For each index ``j`` in ``positions``, swap ``data[j - 1]`` and ``data[j]``. Stop at the first pair that is already
    in order. A descending range moves the entry left, and an ascending range moves it right.
    """
    for j in positions:
        if data[j][0] >= data[j - 1][0]:
            return
        data[j], data[j - 1] = data[j - 1], data[j]


def _partition(data: list[Pair], a: int, b: int, pivot: int) -> tuple[int, bool]:
    """Move smaller entries to the left of the pivot, and all other entries to the right.

    Returns the pivot's new index, and whether the range was already partitioned.
    """
    data[a], data[pivot] = data[pivot], data[a]
    rank, i, j, untouched = data[a][0], a + 1, b - 1, True
    while True:
        while i <= j and data[i][0] < rank:
            i += 1
        while i <= j and data[j][0] >= rank:
            j -= 1
        if i > j:
            break
        data[i], data[j] = data[j], data[i]
        i, j, untouched = i + 1, j - 1, False
    data[j], data[a] = data[a], data[j]
    return j, untouched


def _partition_equal(data: list[Pair], a: int, b: int, pivot: int) -> int:
    """Move the entries that equal the pivot to the front of ``data[a:b]``. The pivot is the smallest entry there.

    Return the index of the first greater entry.
    """
    data[a], data[pivot] = data[pivot], data[a]
    rank, i, j = data[a][0], a + 1, b - 1
    while True:
        while i <= j and data[i][0] <= rank:
            i += 1
        while i <= j and data[j][0] > rank:
            j -= 1
        if i > j:
            return i
        data[i], data[j] = data[j], data[i]
        i, j = i + 1, j - 1


def _heapsort(data: list[Pair], a: int, b: int) -> None:
    """Sort a range with heapsort, which is the fallback after a series of bad pivots."""
    size = b - a
    for root in range((size - 1) // 2, -1, -1):
        _sift(data, root, size, a)
    for last in range(size - 1, -1, -1):
        data[a], data[a + last] = data[a + last], data[a]
        _sift(data, 0, last, a)


def _sift(data: list[Pair], root: int, size: int, first: int) -> None:
    while (child := 2 * root + 1) < size:
        if child + 1 < size and data[first + child][0] < data[first + child + 1][0]:
            child += 1
        if data[first + root][0] >= data[first + child][0]:
            return
        data[first + root], data[first + child] = data[first + child], data[first + root]
        root = child
