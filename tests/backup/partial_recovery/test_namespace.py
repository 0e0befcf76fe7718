"""A deleted namespace is recovered through a real API server, while a real controller manager runs.

The API server uses a prefix with several segments, and encrypts Secrets and ConfigMaps at rest.
"""

import json
from base64 import b64encode
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

import pytest
from pyetcd.backup.kubernetes.protobuf_objects import MAGIC, decode_object
from pyetcd.backup.partial_recovery.kubeconfig import read_kubeconfig
from pyetcd.backup.partial_recovery.kubernetes_api import KubernetesAPI, ObjectID
from pyetcd.backup.partial_recovery.object_comparison import without_nulls
from pyetcd.backup.partial_recovery.object_selection import ArchivedObject
from pyetcd.backup.partial_recovery.recover_kubernetes_objects import UNFINISHED, ObjectRecovery

from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.launch.kube_apiserver import KubeAPIServer
from pyetcd.launch.program import Program
from tests.backup.archiver import BackupProcess, backup
from tests.backup.programs import from_conda, kubectl
from tests.migrate.workload import Client, until
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all
HERE = Path(__file__).parent
CONTROLLERS = (
    "garbage-collector-controller,namespace-controller,serviceaccount-controller,deployment-controller,"
    "replicaset-controller,persistentvolume-binder-controller,persistentvolumeclaim-protection-controller"
)
DATABASE = ObjectID("example.com/v1", "Database", "shop", "orders")
SECRET = ObjectID("v1", "Secret", "shop", "orders-password")
CLAIM = ObjectID("v1", "PersistentVolumeClaim", "shop", "data")
VOLUME = ObjectID("v1", "PersistentVolume", "", "data")
DEPLOYMENT = ObjectID("apps/v1", "Deployment", "shop", "web")
SETTINGS = ObjectID("v1", "ConfigMap", "shop", "settings")
SERVICE = ObjectID("v1", "Service", "shop", "web")
ACCOUNT = ObjectID("v1", "ServiceAccount", "shop", "default")
NAMESPACE = ObjectID("v1", "Namespace", "", "shop")
COMPARED = (DATABASE, SECRET, CLAIM, DEPLOYMENT, SETTINGS, SERVICE, ACCOUNT)


class ControllerManager(Program):
    def arguments(self):
        return [*self.command, f"--controllers={CONTROLLERS}", "--leader-elect=false", "--secure-port=0", *self.flags]

    def is_ready(self):
        return "Starting" in self.log_text()


class Cluster(NamedTuple):
    api: KubernetesAPI
    kubeconfig: Path
    etcd: Client
    archiver: BackupProcess
    encryption: str

    def kubectl(self, argv):
        return kubectl(self.kubeconfig, argv)

    def list(self, kind):
        return json.loads(self.kubectl(f"get {kind} -n shop -o json"))["items"]

    def archived_revision(self):
        revision = self.etcd.revision()
        self.archiver.wait_for(revision)
        return revision

    def recover(self, revision, *flags):
        archive = str(self.archiver.archive)
        return backup("recover", archive, f"--revision={revision}", f"--kubeconfig={self.kubeconfig}", *flags)


def write_encryption_config(path):
    keys = {"keys": [{"name": "one", "secret": b64encode(bytes(range(32))).decode()}]}
    resources = [
        {"resources": [name], "providers": [{provider: keys}]}
        for name, provider in (("secrets", "aescbc"), ("configmaps", "aesgcm"))
    ]
    header = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration"}
    path.write_text(json.dumps({**header, "resources": resources}))
    return f"--encryption-provider-config={path}"


def create_shop(cluster):
    cluster.kubectl(f"apply -f {HERE / 'definition.yaml'}")
    cluster.kubectl("create namespace shop")
    assert until(lambda: cluster.api.serves(DATABASE) and cluster.api.get(ACCOUNT))
    cluster.kubectl(f"apply -f {HERE / 'shop.yaml'}")
    cluster.api.patch(DATABASE, {"spec": {"size": 2}})
    database = cluster.api.patch(DATABASE, {"status": {"phase": "Ready", "observedGeneration": 2}}, "status")
    owner = {"apiVersion": "example.com/v1", "kind": "Database", "name": "orders", "uid": database["metadata"]["uid"]}
    metadata = {"name": SECRET.name, "namespace": "shop", "ownerReferences": [{**owner, "controller": True}]}
    cluster.api.create({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {"password": "YWJj"}})
    wait_until_running(cluster)


def wait_until_running(cluster):
    assert until(lambda: cluster.api.get(CLAIM)["status"]["phase"] == "Bound")
    assert until(lambda: cluster.api.get(DEPLOYMENT)["status"].get("replicas") == 2)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    directory = tmp_path_factory.mktemp("recovery")
    encryption = write_encryption_config(directory / "encryption.json")
    flags = ["--etcd-prefix=/clusters/prod", encryption]
    manager = [str(from_conda("kube-controller-manager"))]
    with (
        EtcdProcess(str(require_tool("etcd"))) as etcd,
        BackupProcess(etcd.url, directory / "archive") as archiver,
        KubeAPIServer(etcd.url, [str(from_conda("kube-apiserver"))], flags=flags) as server,
        ControllerManager(manager, None, [f"--kubeconfig={server.kubeconfig}"]),
        closing(KubernetesAPI(read_kubeconfig(server.kubeconfig))) as api,
    ):
        running = Cluster(api, server.kubeconfig, Client(etcd.endpoint), archiver, encryption)
        create_shop(running)
        yield running


def user_fields(fields):
    return {name: value for name, value in fields.items() if name not in ("metadata", "status")}


def test_decoded_objects_equal_the_json_from_the_api_server(cluster):
    kinds = set()
    for kv in cluster.etcd.get_all().kvs:
        if not kv.value.startswith(MAGIC) or b"/ranges/" in kv.key or b"leases/" in kv.key:
            continue
        decoded, unknown = decode_object(kv.value)
        served = cluster.api.get(ObjectID.of(decoded))
        if served["metadata"].pop("resourceVersion") == str(kv.mod_revision):  # A controller may have changed it.
            assert (without_nulls(decoded), unknown) == (without_nulls(served), [])
            kinds.add(decoded["kind"])
    assert {"ClusterRole", "FlowSchema", "Job", "Service", "ServiceAccount"} <= kinds


def test_deleted_namespace_and_custom_resource_definition_are_recovered_with_one_command(cluster):
    before = {each: cluster.api.get(each) for each in COMPARED}
    revision = cluster.archived_revision()
    cluster.kubectl("delete namespace shop")
    cluster.kubectl("delete customresourcedefinition databases.example.com")
    assert until(lambda: cluster.api.get(VOLUME)["status"]["phase"] == "Released")

    refused = cluster.recover(revision, "--namespace=shop")
    assert refused.returncode == 1 and "pass --encryption-provider-config" in refused.stderr
    planned = cluster.recover(revision, "--namespace=shop", cluster.encryption, "--dry-run")
    assert planned.returncode == 0, planned.stdout + planned.stderr
    refused = cluster.recover(revision, "--namespace=shop", cluster.encryption)
    assert refused.returncode == 1
    assert all("pass --operators-stopped: Database.example.com" in each.stderr for each in (planned, refused))
    assert cluster.api.get(NAMESPACE) is None and cluster.api.get(VOLUME)["status"]["phase"] == "Released"
    done = cluster.recover(revision, "--namespace=shop", cluster.encryption, "--operators-stopped")
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.splitlines()[:-1] == planned.stdout.splitlines()[:-1]

    wait_until_running(cluster)
    after = {each: cluster.api.get(each) for each in COMPARED}
    assert [user_fields(each) for each in after.values()] == [user_fields(each) for each in before.values()]
    assert after[DATABASE]["status"] == {"phase": "Ready", "observedGeneration": 1}
    assert cluster.api.get(VOLUME)["spec"]["claimRef"]["uid"] == after[CLAIM]["metadata"]["uid"]
    (replica_set,) = cluster.list("replicasets")
    for dependent, owner in ((after[SECRET], after[DATABASE]), (replica_set, after[DEPLOYMENT])):
        assert [each["uid"] for each in dependent["metadata"]["ownerReferences"]] == [owner["metadata"]["uid"]]
        assert UNFINISHED not in dependent["metadata"].get("labels", {})
    assert len(cluster.list("jobs")) == 1
    assert cluster.recover(revision, "--namespace=shop", cluster.encryption).returncode == 0  # It creates nothing.


def test_deleted_dependent_of_a_custom_resource_that_still_exists_is_recovered_while_operators_run(cluster):
    before, revision = cluster.api.get(SECRET), cluster.archived_revision()
    cluster.kubectl(f"delete secret {SECRET.name} --namespace=shop")
    done = cluster.recover(revision, "--namespace=shop", cluster.encryption)
    assert done.returncode == 0, done.stdout + done.stderr
    after = cluster.api.get(SECRET)
    assert user_fields(after) == user_fields(before)
    assert after["metadata"]["ownerReferences"] == before["metadata"]["ownerReferences"]


def test_overwriting_the_custom_resource_that_owns_a_deleted_object_requires_stopped_operators(cluster):
    size, revision = cluster.api.get(DATABASE)["spec"]["size"], cluster.archived_revision()
    cluster.api.patch(DATABASE, {"spec": {"size": size + 1}})
    cluster.kubectl(f"delete secret {SECRET.name} --namespace=shop")
    flags = ["--namespace=shop", "--overwrite", cluster.encryption]
    refused = cluster.recover(revision, *flags)
    assert refused.returncode == 1 and "pass --operators-stopped: Database.example.com" in refused.stderr
    assert cluster.api.get(SECRET) is None and cluster.api.get(DATABASE)["spec"]["size"] == size + 1
    done = cluster.recover(revision, *flags, "--operators-stopped")
    assert done.returncode == 0, done.stdout + done.stderr
    assert cluster.api.get(SECRET) and cluster.api.get(DATABASE)["spec"]["size"] == size


def test_recovery_replaces_a_changed_object_only_with_the_overwrite_option(cluster):
    revision = cluster.archived_revision()
    cluster.api.patch(SETTINGS, {"data": {"color": "red"}})
    flags = ["--namespace=shop", "--kind=configmap", "--name=settings", cluster.encryption]
    for more, color in (([], "red"), (["--overwrite"], "blue")):
        assert cluster.recover(revision, *flags, *more).returncode == 0
        assert cluster.api.get(SETTINGS)["data"]["color"] == color


def test_rerunning_an_interrupted_recovery_restores_the_owner_references(cluster):
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "settings", "uid": "earlier"}
    metadata = {"name": "interrupted", "namespace": "shop", "uid": "old", "ownerReferences": [owner]}
    archived = ArchivedObject({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
    next(ObjectRecovery(cluster.api, [archived]).run())
    assert "ownerReferences" not in cluster.api.get(archived.id)["metadata"]
    assert [each.action for each in ObjectRecovery(cluster.api, [archived]).run()] == ["create"]
    (reference,) = cluster.api.get(archived.id)["metadata"]["ownerReferences"]
    assert reference["uid"] == cluster.api.get(SETTINGS)["metadata"]["uid"]


def test_recovered_service_gets_a_new_cluster_ip_when_its_original_ip_is_in_use(cluster):
    service = cluster.api.get(SERVICE)
    archived = ArchivedObject({**service, "metadata": {"name": "second", "namespace": "shop"}})
    (outcome,) = ObjectRecovery(cluster.api, [archived]).run()
    assert outcome.action == "create" and "new cluster IP" in outcome.detail
    assert cluster.api.get(archived.id)["spec"]["clusterIP"] != service["spec"]["clusterIP"]


@pytest.mark.parametrize(
    ("volume", "action", "detail"), [("gone", "create", "new, empty"), ("data", "fail", "another")]
)
def test_recovered_pvc_is_never_bound_to_a_volume_that_is_missing_or_already_claimed(cluster, volume, action, detail):
    claim = cluster.api.get(CLAIM)
    fields = {**claim, "metadata": {"name": f"for-{volume}", "namespace": "shop"}}
    fields["spec"] = {**claim["spec"], "volumeName": volume}
    (outcome,) = ObjectRecovery(cluster.api, [ArchivedObject(fields)]).run()
    assert outcome.action == action and detail in outcome.detail
    assert cluster.api.get(VOLUME)["spec"]["claimRef"]["uid"] == claim["metadata"]["uid"]
