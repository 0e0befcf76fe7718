"""The groups of checks that ``run`` has gained since the first baselines were written."""

from __future__ import annotations

import enum


class Addition(enum.Enum):
    """If a baseline is older than an addition, the findings of that addition are warnings.

    A case file names its addition with the header ``added``.
    """

    SEQUENCES = "sequences"  # the generated sequences and the stress test
    NEW_KUBERNETES = "1.38"  # the requests of that version, slow readers, and decreasing progress under load
    ALL_FIELDS = "all fields"  # well_formed, conflicts, the first write, and the rare requests of the stress test
    RESTARTS = "restarts"  # state after restarts, the compactor on an endpoint, and steps behind gaps or short IDs
