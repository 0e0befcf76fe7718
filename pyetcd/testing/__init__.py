"""etcd servers for tests, either inside the test process or as a subprocess (docs/guides/testing/pytest.md)."""

import sys

from pyetcd.launch.kube_apiserver import KubeAPIServer
from pyetcd.launch.program import NotReady
from pyetcd.testing import existing_server, in_process_server, seed_data
from pyetcd.testing.cluster import EtcdCluster
from pyetcd.testing.in_process_server import Etcd
from pyetcd.testing.kubernetes.control_plane import ControlPlane, ControlPlaneWarning, ResetFailed
from pyetcd.testing.process_server import EtcdProcess

# These modules can still be imported under their earlier names.
sys.modules[f"{__name__}.contents"] = seed_data
sys.modules[f"{__name__}.etcd"] = in_process_server
sys.modules[f"{__name__}.existing"] = existing_server

__all__ = [
    "ControlPlane",
    "ControlPlaneWarning",
    "Etcd",
    "EtcdCluster",
    "EtcdProcess",
    "KubeAPIServer",
    "NotReady",
    "ResetFailed",
]
