"""Cache limits that are just above or just below the size of a store's current values."""

from pyetcd.state.mvcc import Store
from pyetcd.state.mvcc.value_cache import ValueCache

MARGINS = (-20, -1, 0, 1, 20)


def tight_limit(backend, margin):
    """Return a limit that leaves about ``margin`` bytes free. An eighth of a limit is for replaced values."""
    store = Store(backend.copy(), ValueCache(0))
    store.load()
    return max(sum(store.live.sizes) + margin, 0) * 8 // 7
