"""The wait for the Kubernetes scheduler, which starts while the control plane does other work."""

from contextlib import closing

import pytest

from pyetcd.launch.kube_scheduler import KubeScheduler
from pyetcd.launch.program import NotReady


def test_scheduler_that_exits_after_its_start_message_is_not_ready(tmp_path):
    command = ["sh", "-c", "echo Starting Kubernetes Scheduler; exit 3"]
    with closing(KubeScheduler(command, tmp_path, tmp_path / "kubeconfig")) as scheduler:
        scheduler.launch()
        scheduler.process.wait()
        with pytest.raises(NotReady, match="exited with 3\nStarting Kubernetes Scheduler"):
            scheduler.wait_until_ready()
