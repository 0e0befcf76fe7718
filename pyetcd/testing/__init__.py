"""etcd servers for tests, either inside the test process or as a subprocess (docs/guides/testing/pytest.md)."""

from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.launch.kube_apiserver import KubeAPIServer
from pyetcd.launch.program import NotReady
from pyetcd.testing.cluster import EtcdCluster
from pyetcd.testing.in_process_server import Etcd

__all__ = ["Etcd", "EtcdCluster", "EtcdProcess", "KubeAPIServer", "NotReady"]
