"""The requests of Kubernetes 1.38, which takes conflicting objects and previous values from its watch cache."""

from __future__ import annotations

import re

from . import kubernetes_moves as kubernetes
from .boundary_values import BoundaryValues
from .kubernetes_moves import Move, Steps
from .storage_layer_moves import uncached_watch

_OMITTED = re.compile(r" failure \{ request_range .*| prev_kv: true")


def _with_cache(move: Move) -> Move:
    def changed(v: BoundaryValues) -> Steps:
        return (_OMITTED.sub("", line) for line in move(v))

    return changed


_WRITES = (kubernetes.write, kubernetes.write, kubernetes.conflict) * 3
_WATCHES = (kubernetes.watch, kubernetes.read_at_compaction, uncached_watch)
MOVES = tuple(map(_with_cache, (*_WRITES, kubernetes.recreate, *_WATCHES)))
