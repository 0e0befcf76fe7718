"""Simulated nodes with the real API server, controller manager and scheduler."""

import json
import os
import subprocess
import threading

import pytest

from pyetcd.launch.polling import poll
from pyetcd.testing import ControlPlane, FaultNeverFired
from pyetcd.testing.control_api import KubernetesControlAPI
from pyetcd.testing.kubernetes.checkpoint import differences, read_objects
from pyetcd.testing.kubernetes.nodes import container_status
from tests.backup.programs import from_conda
from tests.testing.control_plane.planes import assets, manifest, new_plane
from tests.testing.control_plane.suite_runner import guide_files, run_pytest

pytestmark = pytest.mark.all
OPTIONS = {"nodes": 3}
CORE, APPS, BATCH = (f"/{each}/namespaces/default" for each in ("api/v1", "apis/apps/v1", "apis/batch/v1"))
MAIN = {"name": "main", "image": "shop:1"}
CLAIM = {"resources": {"requests": {"storage": "1Gi"}}, "accessModes": ["ReadWriteOnce"]}
PATIENCE = 180


class Kube:
    def __init__(self, plane):
        self.plane, self.send = plane, plane._api.send

    def write(self, path, body, kind="json"):
        status, text = self.send(path, body, media_type=kind)
        assert status < 300, text

    def patch(self, path, body):
        self.write(path, body, "merge-patch+json")

    def pod(self, name="web", **spec):
        self.write(f"{CORE}/pods", {"metadata": {"name": name}, "spec": {"containers": [MAIN], **spec}})

    def workload(self, plural, extra=(), **pod):
        template = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [MAIN], **pod}}
        spec = {} if plural == "jobs" else {"selector": {"matchLabels": {"app": "web"}}}
        body = {"metadata": {"name": "web"}, "spec": {"template": template, **spec, **dict(extra)}}
        self.write(f"{BATCH if plural == 'jobs' else APPS}/{plural}", body)

    def text(self, path):
        return self.send(path)[1].decode()

    def get(self, path):
        return json.loads(self.text(path))

    def wait(self, path, *texts, count=1):
        seen = []

        def has_all():
            seen[:] = [self.text(path)]
            return all(seen[0].count(each) >= count for each in texts)

        assert poll(has_all, PATIENCE, 0.05), seen[0]
        return json.loads(seen[0])

    def command(self, *arguments):
        return [from_conda("kubectl"), f"--kubeconfig={self.plane.kubeconfig}", "--cache-dir=", *arguments]

    def kubectl(self, *arguments):
        done = subprocess.run(self.command(*arguments), capture_output=True, text=True, timeout=PATIENCE)
        return done.stdout + done.stderr


@pytest.fixture
def kube(plane):
    return Kube(plane)


@pytest.fixture
def nodes(plane):
    return plane.nodes


def test_deployment_with_an_init_container_and_a_sidecar_rolls_out_over_all_nodes(kube):
    sidecar = {"name": "mesh", "image": "mesh", "restartPolicy": "Always"}
    apart = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "web"}}}
    affinity = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [apart]}}
    strategy = {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 3}}
    init = [sidecar, {"name": "setup", "image": "setup"}]
    kube.workload("deployments", {"replicas": 3, "strategy": strategy}, initContainers=init, affinity=affinity)
    kube.wait(f"{APPS}/deployments/web", '"availableReplicas":3')
    assert {each["spec"]["nodeName"] for each in kube.get(f"{CORE}/pods")["items"]} == set(kube.plane.nodes.names)
    kube.patch(f"{APPS}/deployments/web", {"spec": {"template": {"metadata": {"labels": {"release": "2"}}}}})
    kube.wait(f"{APPS}/deployments/web", '"observedGeneration":2,"replicas":3,"updatedReplicas":3,"readyReplicas":3')


def test_service_of_a_daemon_set_gets_endpoints_and_a_load_balancer_address(kube):
    kube.workload("daemonsets", hostNetwork=True)
    spec = {"type": "LoadBalancer", "selector": {"app": "web"}, "ports": [{"port": 80}]}
    kube.write(f"{CORE}/services", {"metadata": {"name": "web"}, "spec": spec})
    kube.wait(f"{APPS}/daemonsets/web", '"numberAvailable":3')
    kube.wait(f"{CORE}/services/web", '"ip":"198.19.')
    kube.wait("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", '"ready":true', count=3)


def test_claims_of_a_stateful_set_are_bound_and_expanded(kube):
    kube.workload("statefulsets", {"replicas": 2, "volumeClaimTemplates": [{"metadata": {"name": "a"}, "spec": CLAIM}]})
    kube.wait(f"{APPS}/statefulsets/web", '"readyReplicas":2')
    claim = f"{CORE}/persistentvolumeclaims/a-web-0"
    kube.patch(claim, {"spec": {"resources": {"requests": {"storage": "2Gi"}}}})
    kube.wait(claim, '"capacity":{"storage":"2Gi"}')


def test_bound_claim_changes_once_more_only_if_the_scheduler_still_puts_off_its_pod(kube):
    """A claim without a StorageClass keeps the Pod in the state in which a race of the scheduler can leave it."""
    claims, missing = f"{CORE}/persistentvolumeclaims", {"storageClassName": "missing"}
    for name in ("awaited", "never"):
        kube.write(claims, {"metadata": {"name": name}, "spec": CLAIM | missing})
    kube.pod(volumes=[{"name": each, "persistentVolumeClaim": {"claimName": each}} for each in ("awaited", "never")])
    kube.wait(f"{CORE}/pods/web", "unbound immediate PersistentVolumeClaims")
    events = f"{claims}?watch=1&timeoutSeconds=1&resourceVersion={kube.get(claims)['metadata']['resourceVersion']}"
    kube.write(claims, {"metadata": {"name": "unused"}, "spec": CLAIM})
    kube.wait(f"{claims}/unused", '"phase":"Bound"')
    volume = {"capacity": {"storage": "1Gi"}, "accessModes": CLAIM["accessModes"], "hostPath": {"path": "/a"}}
    volume |= missing | {"claimRef": {"namespace": "default", "name": "awaited"}}
    kube.write("/api/v1/persistentvolumes", {"metadata": {"name": "a"}, "spec": volume})
    assert poll(lambda: "wake-up" in kube.text(events), PATIENCE)
    assert poll(lambda: "wake-up" not in kube.text(claims), PATIENCE)
    changed = [json.loads(line)["object"]["metadata"] for line in kube.text(events).splitlines()]
    assert [each["name"] for each in changed if "wake-up" in str(each.get("annotations"))] == ["awaited"]


def test_claim_that_waits_for_its_consumer_is_bound_and_its_volume_is_deleted_with_it(kube):
    late = {"metadata": {"name": "late"}, "provisioner": "example.org/a", "volumeBindingMode": "WaitForFirstConsumer"}
    kube.write("/apis/storage.k8s.io/v1/storageclasses", late)
    kube.write(
        f"{CORE}/persistentvolumeclaims", {"metadata": {"name": "a"}, "spec": CLAIM | {"storageClassName": "late"}}
    )
    kube.pod(volumes=[{"name": "a", "persistentVolumeClaim": {"claimName": "a"}}])
    kube.wait(f"{CORE}/pods/web", '"phase":"Running"')
    kube.kubectl("delete", "pod/web", "pvc/a")
    kube.wait("/api/v1/persistentvolumes", '"items":[]')


def test_missing_secret_and_key_block_a_pod_until_they_exist(kube):
    env = [{"name": "P", "valueFrom": {"secretKeyRef": {"name": "db", "key": "password"}}}]
    container = MAIN | {"env": env, "volumeMounts": [{"name": "a", "mountPath": "/a"}]}
    kube.pod(containers=[container], volumes=[{"name": "a", "secret": {"secretName": "db"}}])
    kube.wait(f"{CORE}/events", "FailedMount", r"MountVolume.SetUp failed for volume \"a\" : secret \"db\" not found")
    kube.write(f"{CORE}/secrets", {"metadata": {"name": "db"}, "stringData": {"user": "a"}})
    kube.wait(f"{CORE}/pods/web", "CreateContainerConfigError", "couldn't find key password in Secret default/db")
    kube.patch(f"{CORE}/secrets/db", {"stringData": {"password": "b"}})
    kube.wait(f"{CORE}/pods/web", '"ready":true')


def test_pod_with_an_unknown_service_account_is_rejected(kube):
    with pytest.raises(AssertionError, match=r"serviceaccount .*typo.* not found"):
        kube.pod(serviceAccountName="typo")


def test_checkpoint_with_running_and_blocked_pods_stays_unchanged_after_a_reset(kube, plane):
    def read():
        objects = plane.etcd._on_member(read_objects)
        return {key: kv for key, kv in objects.items() if b"/default/web" in key or b"/default/blocked" in key}

    kube.pod(containers=[MAIN | {"resources": {"requests": {"cpu": "0.1"}}}])
    kube.pod("blocked", containers=[MAIN | {"envFrom": [{"configMapRef": {"name": "missing"}}]}])
    kube.wait(f"{CORE}/events", '"reason":"Started"', r"configmap \"missing\" not found")
    kube.wait(f"{CORE}/events", '"reason":"Scheduled"', count=2)
    with plane.checkpoint():
        plane.nodes.pods("web").evict()
        plane.reset()
        saved = read()
        with plane.nodes.pods(namespace="default").logs("This makes the nodes look at both Pods."):
            assert poll(lambda: not plane.nodes._loop.when_idle, PATIENCE)
        assert not differences(saved, read()) and '"ready":true' in kube.text(f"{CORE}/pods/web")


def test_pending_pod_of_a_checkpoint_is_scheduled_again_after_a_reset(kube, plane):
    kube.pod(nodeSelector={"disk": "fast"})
    kube.wait(f"{CORE}/pods/web", "Unschedulable")
    with plane.checkpoint():
        for node in ("node-1", "node-2"):
            kube.patch(f"/api/v1/nodes/{node}", {"metadata": {"labels": {"disk": "fast"}}})
            kube.wait(f"{CORE}/pods/web", '"ready":true', node)
            plane.reset()


def test_running_job_of_a_checkpoint_finishes_although_resets_keep_interrupting_it(kube, plane, monkeypatch):
    def is_complete_after_reset():
        plane.reset()
        return '"type":"Complete"' in kube.text(f"{BATCH}/jobs/web")

    monkeypatch.setattr(container_status, "JOB_SECONDS", 2)
    kube.workload("jobs", restartPolicy="Never")
    kube.wait(f"{CORE}/pods", '"containerID"')
    with plane.checkpoint():
        assert poll(is_complete_after_reset, PATIENCE, 0.05)


def test_deleted_pod_turns_unready_and_keeps_its_log_until_it_goes(kube, nodes):
    nodes.pods("web").logs("hello")
    kube.pod(terminationGracePeriodSeconds=3600)
    kube.wait(f"{CORE}/pods/web", '"ready":true')
    with nodes.pods("web").ignore_sigterm():
        kube.kubectl("delete", "pod/web", "--wait=false")
        kube.wait(f"{CORE}/pods/web", "ContainersNotReady", '"running"')
        assert kube.text(f"{CORE}/pods/web/log") == "hello"
    kube.wait(f"{CORE}/pods/web", '"code":404')


def test_job_completes_unless_a_rule_fails_it(kube, nodes, plane):
    nodes.pods("web-*").exit(3)
    kube.workload("jobs", {"backoffLimit": 0}, restartPolicy="Never")
    kube.wait(f"{BATCH}/jobs/web", '"type":"Failed"')
    kube.wait(f"{CORE}/pods", '"exitCode":3')
    plane.reset()
    kube.workload("jobs", restartPolicy="Never")
    kube.wait(f"{BATCH}/jobs/web", '"type":"Complete"')


def test_function_of_a_job_runs_for_each_start_and_decides_the_exit_code(kube, nodes):
    restarts, may_return = [], threading.Event()

    async def work(pod):
        restarts.append(pod["status"]["containerStatuses"][0]["restartCount"])
        assert may_return.wait(PATIENCE)
        return 7 if len(restarts) == 1 else kube.write(f"{CORE}/secrets", {"metadata": {"name": "made"}})

    nodes.pods(labels={"job-name": "web"}).runs(work)
    kube.workload("jobs", restartPolicy="OnFailure")
    kube.wait(f"{BATCH}/jobs/web", '"ready":1')
    may_return.set()
    kube.wait(f"{BATCH}/jobs/web", '"type":"Complete"')
    assert restarts == [0, 1] and '"exitCode":7' in kube.text(f"{CORE}/pods")
    assert kube.get(f"{CORE}/secrets/made")["kind"] == "Secret"


def test_exception_in_the_function_of_a_job_fails_the_pod_and_the_test(kube, nodes, plane):
    nodes.pods("web").runs(lambda pod: 1 / 0)
    kube.pod(restartPolicy="Never")
    kube.wait(f"{CORE}/pods/web", '"phase":"Failed"')
    assert "ZeroDivisionError" in kube.text(f"{CORE}/pods/web/log")
    with pytest.raises(ZeroDivisionError):
        plane._check_test()


def test_crash_loop_affects_only_the_chosen_pod_which_recovers_afterward(kube, nodes):
    with nodes.pods("web-1").crash_loop(log="no database"):
        kube.workload("statefulsets", {"replicas": 2})
        kube.wait(f"{CORE}/pods/web-1", "CrashLoopBackOff")
        assert kube.kubectl("logs", "web-1") == kube.kubectl("logs", "web-1", "--previous") == "no database"
        assert '"ready":true,"restartCount":0' in kube.text(f"{CORE}/pods/web-0")
    kube.wait(f"{APPS}/statefulsets/web", '"readyReplicas":2')
    assert poll(lambda: kube.text(f"{CORE}/pods/web-1/log") == "", PATIENCE)  # A crashing Pod is also briefly ready.


def test_oom_kill_and_eviction_hit_each_running_pod_once(kube, nodes):
    kube.workload("deployments", {"replicas": 2})
    kube.wait(f"{APPS}/deployments/web", '"availableReplicas":2')
    nodes.pods("web-*").oom_kill()
    assert kube.text(f"{CORE}/pods").count("OOMKilled") == 2
    kube.wait(f"{CORE}/pods", '"ready":true,"restartCount":1', count=2)
    nodes.pods("web-*").evict()
    kube.wait(f"{CORE}/pods", '"reason":"Evicted"', '"phase":"Running"', count=2)


def test_eviction_before_any_pod_exists_hits_the_next_pod(kube, nodes):
    nodes.pods("web-*").evict()
    kube.workload("deployments")
    pods = kube.wait(f"{CORE}/pods", '"phase":"Failed"', '"phase":"Running"')  # The first Pod also runs for a moment.
    assert sorted(each["status"]["phase"] for each in pods["items"]) == ["Failed", "Running"]


def test_image_that_cannot_be_pulled_blocks_a_pod_until_its_image_changes(kube, nodes):
    nodes.pods(image="shop:1").fail_image_pull()
    kube.pod()
    kube.wait(f"{CORE}/pods/web", "ImagePullBackOff")
    assert "is waiting to start: trying and failing to pull image" in kube.kubectl("logs", "web")
    kube.kubectl("set", "image", "pod/web", "main=shop:2")
    kube.wait(f"{CORE}/pods/web", '"ready":true,"restartCount":0')


def test_lost_node_keeps_its_pod_terminating_until_it_recovers(kube, nodes):
    kube.workload("statefulsets")
    old = kube.wait(f"{CORE}/pods/web-0", '"ready":true')
    with nodes.lose(old["spec"]["nodeName"]):
        assert "NotReady" in kube.kubectl("get", "node", old["spec"]["nodeName"])
        kube.pod("other")
        assert kube.wait(f"{CORE}/pods/other", '"ready":true')["spec"]["nodeName"] != old["spec"]["nodeName"]
        assert "DeletionByTaintManager" in kube.text(f"{CORE}/pods/web-0")
    assert poll(lambda: old["metadata"]["uid"] not in kube.text(f"{CORE}/pods"), PATIENCE)
    kube.wait(f"{CORE}/pods/web-0", '"ready":true')


def test_reset_ends_rules_and_recovers_a_lost_node(kube, nodes, plane):
    nodes.pods().never_ready()
    kube.workload("daemonsets")
    kube.wait(f"{CORE}/pods", '"phase":"Running"', "ContainersNotReady", count=3)
    nodes.lose("node-1")
    plane.reset()
    kube.workload("daemonsets")
    kube.wait(f"{APPS}/daemonsets/web", '"numberAvailable":3')


def test_pods_start_after_the_api_server_has_restarted(kube, plane):
    plane.api_server.kill()
    plane.reset()
    kube.pod(nodeName="node-1")
    kube.wait(f"{CORE}/pods/web", '"ready":true')


def test_rule_fails_the_test_only_if_it_is_required_and_never_matched(kube, nodes, plane):
    nodes.pods("wbe", namespace="default").crash_loop()
    nodes.pods("optional").crash_loop(required=False)
    with nodes.pods("web").never_ready():
        kube.pod()
    kube.wait(f"{CORE}/pods/web", '"ready":true')
    nodes.pods("web").fail_image_pull()
    with pytest.raises(FaultNeverFired) as raised:
        plane.reset()
    first, second = str(raised.value).split(";")
    assert "pods('wbe', namespace='default').crash_loop() never matched" in first and "default/web" in first
    assert "fail_image_pull" in second


def test_followed_log_gets_new_lines_and_ends_with_its_container(kube, nodes):
    nodes.pods("web").logs("one\ntwo\n")
    kube.pod(restartPolicy="Never")
    kube.wait(f"{CORE}/pods/web", '"ready":true')
    assert kube.text(f"{CORE}/pods/web/log?limitBytes=2") == "on"
    with subprocess.Popen(kube.command("logs", "-f", "--tail=1", "web"), stdout=subprocess.PIPE, text=True) as follower:
        assert follower.stdout.readline() == "two\n"
        nodes.pods("web").exit(log="thrée\n")
        assert follower.communicate(timeout=PATIENCE)[0] == "thrée\n"


@pytest.mark.parametrize("command", [["exec", "web", "--", "true"], ["port-forward", "web", ":80"]])
def test_exec_and_port_forward_fail_with_the_reason(kube, command):
    kube.pod()
    kube.wait(f"{CORE}/pods/web", '"ready":true')
    assert f"{command[0]} is not available, because pyetcd's simulated nodes run no" in kube.kubectl(*command)


def test_exec_of_the_python_client_raises_instead_of_returning_no_output(kube, plane):
    from kubernetes import client, config, stream

    kube.pod()
    kube.wait(f"{CORE}/pods/web", '"ready":true')
    with config.new_client_from_config(str(plane.kubeconfig)) as own, pytest.raises(client.ApiException) as raised:
        stream.stream(
            client.CoreV1Api(own).connect_get_namespaced_pod_exec, "web", "default", command=["ls"], stdout=True
        )
    assert "exec is not available" in str(raised.value)


def test_control_api_injects_and_ends_a_fault_for_each_selection(kube, plane, monkeypatch):
    monkeypatch.setattr(plane, "start", lambda: plane)
    control = KubernetesControlAPI(plane)
    kube.workload("statefulsets", {"replicas": 2, "podManagementPolicy": "Parallel"})
    kube.wait(f"{APPS}/statefulsets/web", '"readyReplicas":2')
    for name in ("web-0", "web-1"):
        control.execute("/faults/crash_loop", {"labels": "app=web", "name": name, "exit_code": "5"})
    kube.wait(f"{CORE}/pods", "CrashLoopBackOff", '"exitCode":5', count=2)
    control.end_fault("/faults/crash_loop?labels=app%3Dweb&name=web-0")
    control.execute("/faults/lose_node", {"name": "node-3"})
    assert control.state()["faults"] == [
        "/faults/crash_loop?name=web-1&labels=app=web",
        "/faults/lose_node?name=node-3",
    ]
    control.end_fault("/faults/")
    kube.wait(f"{CORE}/pods", '"ready":true', count=2)
    with pytest.raises(ValueError, match="expected labels such as"):
        control.execute("/faults/evict", {"labels": "app!=web"})


@pytest.mark.parametrize(
    ("action", "message"),
    [
        (lambda nodes: nodes.lose("node-4"), "The nodes are node-1 to node-3"),
        (lambda nodes: nodes.pods(labels="app=web"), "labels must be a dictionary"),
        (lambda nodes: nodes.pods({"app": "web"}), "must be strings"),
        (lambda nodes: nodes.pods().exit(256), "from 0 to 255"),
        (lambda nodes: nodes.pods().oom_kill(times=0), "at least 1"),
        (lambda nodes: nodes.pods().runs("a.sh"), "must be callable"),
        (lambda nodes: ControlPlane(nodes=True), "such as 3"),
    ],
)
def test_invalid_argument_raises_an_error_that_names_it(nodes, action, message):
    with pytest.raises((ValueError, TypeError), match=message):
        action(nodes)


def test_helm_example_of_the_guide_passes_and_a_rule_without_a_match_fails_its_test(tmp_path):
    ((name, text),) = guide_files("coming-from-kind.md")
    (tmp_path / name).write_text(f"{text}\n\ndef test_typo(nodes):\n    nodes.pods('sohp-*').evict()\n")
    subprocess.run([helm := from_conda("helm"), "create", "shop"], cwd=tmp_path, check=True, capture_output=True)
    path = os.pathsep.join([str(helm.parent), str(from_conda("kubectl").parent), os.environ["PATH"]])
    output = run_pytest(tmp_path, PATH=path, HOME=str(tmp_path), **assets())
    assert "1 failed, 2 passed" in output and "pods('sohp-*').evict() never matched" in output, output


def test_manifests_can_have_a_pod_and_their_own_default_storage_class(tmp_path):
    default = {"annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    objects = [
        manifest("Pod", spec={"containers": [MAIN]}),
        manifest("StorageClass", "storage.k8s.io/v1", metadata=default, provisioner="example.org/a"),
    ]
    (tmp_path / "a.yaml").write_text("\n---\n".join(map(json.dumps, objects)))
    with new_plane(nodes=1, manifests=tmp_path) as plane:
        Kube(plane).wait(f"{CORE}/pods/a", '"ready":true')
        assert len(Kube(plane).get("/apis/storage.k8s.io/v1/storageclasses")["items"]) == 1
