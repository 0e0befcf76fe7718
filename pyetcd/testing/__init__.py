"""etcd servers for tests, either inside the test process or as a subprocess (docs/guides/testing/pytest.md)."""

import importlib
import threading
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyetcd.launch.kube_apiserver import KubeAPIServer
    from pyetcd.launch.program import NotReady
    from pyetcd.testing.cluster import EtcdCluster
    from pyetcd.testing.faults.expectations import FaultNeverFired
    from pyetcd.testing.in_process_server import Etcd
    from pyetcd.testing.kubernetes.control_plane import ControlPlane, ControlPlaneWarning
    from pyetcd.testing.kubernetes.nodes.pod_faults import Pods
    from pyetcd.testing.kubernetes.nodes.simulated_nodes import Nodes
    from pyetcd.testing.kubernetes.operator_process import OperatorExited
    from pyetcd.testing.kubernetes.resets import ResetFailed
    from pyetcd.testing.process_server import EtcdProcess

__all__ = [
    "ControlPlane",
    "ControlPlaneWarning",
    "Etcd",
    "EtcdCluster",
    "EtcdProcess",
    "FaultNeverFired",
    "KubeAPIServer",
    "Nodes",
    "NotReady",
    "OperatorExited",
    "Pods",
    "ResetFailed",
]
_MODULES = {
    "ControlPlane": "pyetcd.testing.kubernetes.control_plane",
    "ControlPlaneWarning": "pyetcd.testing.kubernetes.control_plane",
    "Etcd": "pyetcd.testing.in_process_server",
    "EtcdCluster": "pyetcd.testing.cluster",
    "EtcdProcess": "pyetcd.testing.process_server",
    "FaultNeverFired": "pyetcd.testing.faults.expectations",
    "KubeAPIServer": "pyetcd.launch.kube_apiserver",
    "Nodes": "pyetcd.testing.kubernetes.nodes.simulated_nodes",
    "NotReady": "pyetcd.launch.program",
    "OperatorExited": "pyetcd.testing.kubernetes.operator_process",
    "Pods": "pyetcd.testing.kubernetes.nodes.pod_faults",
    "ResetFailed": "pyetcd.testing.kubernetes.resets",
}
_IMPORTING = threading.RLock()  # Threads that import these modules in different orders could deadlock.


def _import_on_first_use(name: str) -> object:
    """The server and the control plane take most of a second to import, and many test suites need only one of them."""
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    with _IMPORTING:
        return getattr(importlib.import_module(_MODULES[name]), name)


def __dir__() -> list[str]:
    return [*globals(), *__all__]


globals()["__getattr__"] = _import_on_first_use  # A plain definition would make type checkers accept every name.
