"""The control plane of the fixtures. The CPU time includes this process and the Kubernetes programs."""

import os
from contextlib import closing

import yaml

from pyetcd.launch.polling import poll
from tests.bench.interfaces.job import OURS, job
from tests.bench.measure import cpu_seconds
from tests.testing.control_plane.planes import TEMPLATE, WORKLOAD, manifest, new_plane

DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"


def measure(action, *arguments):
    before = cpu_seconds(os.getpid())
    action(*arguments)
    return cpu_seconds(os.getpid()) - before


def config_maps(count):
    return [manifest("ConfigMap", name=f"a{number}", data={"a": "b" * (number * 37 % 900)}) for number in range(count)]


@job("`control_plane`, start", 20, "manifests")
def start(folder, size):
    def run():
        with closing(new_plane(manifests=folder)) as plane:
            return measure(plane.start)

    (folder / "objects.yaml").write_text(yaml.safe_dump_all(config_maps(size)))
    yield {OURS: run}


@job("`control_plane`, reset", 50, "objects")
def reset(_, size):
    def run():
        for each in config_maps(size):
            assert plane._api.send("/api/v1/namespaces/default/configmaps", each, media_type="json")[0] == 201
        used = measure(plane.reset)
        assert plane.client().count("/registry/configmaps/default/") == 0
        return used

    with new_plane() as plane:
        yield {OURS: run}


def roll_out(plane, replicas):
    """Wait until the Pods are available, and the nodes have written their Events."""
    body = {"metadata": {"name": "a"}, "spec": WORKLOAD | {"replicas": replicas, "template": TEMPLATE}}
    assert plane._api.send(DEPLOYMENTS, body, media_type="json")[0] == 201
    available = b'"availableReplicas":%d' % replicas
    assert poll(lambda: available in plane._api.send(f"{DEPLOYMENTS}/a")[1] and not plane.nodes._loop.when_idle, 300)


@job("Simulated nodes, rollout", 5, "Pods")
def rollout(_, size):
    def run():
        plane.reset()
        return measure(roll_out, plane, size)

    with new_plane(nodes=3) as plane:
        yield {OURS: run}
