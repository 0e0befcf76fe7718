"""Every namespaced kind is recovered through a real API server while the controllers run."""

import json
from base64 import b64encode
from collections import Counter
from contextlib import closing, suppress
from itertools import count
from pathlib import Path

import pytest
from pyetcd.backup.errors import BackupError
from pyetcd.backup.kubernetes.encryption import read_encryption_keys
from pyetcd.backup.partial_recovery.kubeconfig import read_kubeconfig
from pyetcd.backup.partial_recovery.kubernetes_api import APIRequestRejected, KubernetesAPI, ObjectID
from pyetcd.backup.partial_recovery.kubernetes_manifests import POLICIES, WORKLOADS
from pyetcd.backup.partial_recovery.object_selection import ArchivedObject, ObjectQuery, ObjectSelector
from pyetcd.backup.partial_recovery.recover_kubernetes_objects import ObjectRecovery

from pyetcd.go_compat.yaml import parse_yaml
from tests.backup.programs import kubectl
from tests.migrate.workload import Client, until
from tests.testing.control_plane.planes import manifest, new_plane

pytestmark = pytest.mark.all
HERE = Path(__file__).parent
NOT_RECOVERED = {"Event": "It describes an object that no longer exists.", "Lease": "Its holder creates it again."}
PODS = {"ReplicaSet": 2, "ReplicationController": 1, "StatefulSet": 1, "DaemonSet": 1, "Job": 1}
FINISHED = ObjectID("batch/v1", "Job", "shop", "finished")
CLAIM = ObjectID("v1", "PersistentVolumeClaim", "shop", "data")


class Shop:
    """The namespace with all samples, and a copy of the store from the time at which the namespace was complete."""

    def __init__(self, plane, api, keys):
        self.plane, self.api, self.keys = plane, api, keys
        self.kubectl("create namespace shop")
        self.apply()
        self.wait_until_running()
        assert until(lambda: api.get(FINISHED)["status"].get("completionTime"))
        self.stored = self.read_store()
        recovered = {each.name for each in self.recover(dry_run=True) if each.action == "unchanged"}
        self.ids = [api.in_served_version(each.id) for each in self.select() if str(each.id) in recovered]
        self.original = self.state()

    def kubectl(self, argv, given=""):
        return kubectl(self.plane.kubeconfig, f"-n shop {argv}", given)

    def apply(self):
        self.kubectl(f"apply --server-side --field-manager=deployer -f {HERE}/shop.yaml -f {HERE}/all_kinds.yaml")

    def pod_owners(self):
        pods = self.api._request("GET", "/api/v1/namespaces/shop/pods")["items"]
        return Counter(owner["kind"] for pod in pods for owner in pod["metadata"].get("ownerReferences", ()))

    def wait_until_running(self):
        assert until(lambda: self.pod_owners() == PODS, 60), self.pod_owners()
        assert until(lambda: self.api.get(CLAIM)["status"]["phase"] == "Bound")
        assert until(lambda: self.api.get(ObjectID("v1", "Secret", "shop", "token")).get("data"))

    def read_store(self):
        return {kv.key: kv.value for kv in Client(self.plane.etcd.endpoint).get_all().kvs}

    def select(self, *query, stored=None):
        selector = ObjectSelector(stored or self.stored, "", self.keys)
        objects = selector.select(ObjectQuery(*query or ["shop"]).normalized(), self.api.discover())
        assert not selector.unreadable
        return objects

    def recover(self, objects=None, api=None, **options):
        return list(ObjectRecovery(api or self.api, objects or self.select(), **options).run())

    def state(self):
        """Return the objects without the fields that the guide lists as new."""
        objects = {str(each): self.api.get(each) for each in self.ids}
        uids = {each["metadata"]["uid"]: name for name, each in objects.items()}
        for each in objects.values():
            metadata = each["metadata"]
            each.pop("status", None)
            for name in ("resourceVersion", "generation", "creationTimestamp"):
                metadata.pop(name, None)
            managers = metadata.pop("managedFields", ())
            metadata["managers"] = {m["manager"]: m["fieldsV1"] for m in managers if "kube-" not in m["manager"]}
            metadata.get("annotations", {}).pop("pv.kubernetes.io/bound-by-controller", None)
        objects[str(FINISHED)]["spec"].pop("managedBy", None)
        del objects["Secret shop/token"]["data"]["token"]
        del objects["PersistentVolume data"]["spec"]["claimRef"]["resourceVersion"]
        text = json.dumps(objects)
        for uid, name in uids.items():
            text = text.replace(uid, name)
        return json.loads(text)

    def assert_recovered(self):
        self.wait_until_running()
        for name, fields in self.state().items():
            assert fields == self.original[name], name
        assert not changed(self.recover(overwrite=True))


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    config = tmp_path_factory.mktemp("kinds") / "encryption.yaml"
    config.write_text(
        "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n- resources: [secrets]\n"
        f"  providers: [secretbox: {{keys: [{{name: one, secret: {b64encode(bytes(range(32))).decode()}}}]}}]\n---\n"
    )
    plane = new_plane(
        manifests=HERE / "definition.yaml",
        controller_manager=True,
        flags=[f"--encryption-provider-config={config}"],
        controller_manager_flags=["--pvclaimbinder-sync-period=1s"],
    )
    with plane, closing(KubernetesAPI(read_kubeconfig(plane.kubeconfig))) as api:
        yield Shop(plane, api, read_encryption_keys(config))


def changed(outcomes):
    return [each for each in outcomes if each.action not in ("skip", "unchanged")]


def failed(outcomes):
    return {each.name: each.detail for each in outcomes if each.action == "fail"}


def before_each_write(patch, api, callback):
    request = api._request

    def observed(method, path, body=None):
        if method != "GET":
            callback(method, path, body)
        return request(method, path, body)

    patch.setattr(api, "_request", observed)


def test_every_stored_namespaced_kind_has_a_sample_or_a_reason_to_skip_it(shop):
    kinds = {each["kind"] for _, each in shop.api.discover() if each["namespaced"] and "list" in each["verbs"]}
    assert kinds - {each.kind for each in shop.ids} == set(NOT_RECOVERED)


def test_untouched_namespace_has_no_differences_and_gets_no_writes(shop, monkeypatch):
    before_each_write(monkeypatch, shop.api, lambda method, path, body: pytest.fail(f"{method} {path}"))
    assert not changed(shop.recover(overwrite=True))


def test_deleted_namespace_is_recovered_with_policies_first_and_can_be_applied_again(shop, monkeypatch):
    shop.kubectl("delete namespace shop")
    created = []

    def check_order(method, path, body):
        if method == "POST":
            created.append(ObjectID.of(body).key[:2])
            if created[-1] in WORKLOADS:
                assert set(POLICIES) <= set(created)
                assert shop.api.get(ObjectID("v1", "ResourceQuota", "shop", "sample"))["status"]["hard"]

    before_each_write(monkeypatch, shop.api, check_order)
    outcomes = shop.recover()
    assert not failed(outcomes)
    assert [each.action for each in outcomes if each.name.endswith("-scratch")] == ["skip"]
    shop.assert_recovered()
    assert shop.api.get(FINISHED)["status"]["completionTime"]
    shop.apply()


def test_recovery_that_is_interrupted_after_every_write_reaches_the_same_result(shop, monkeypatch):
    shop.kubectl("delete namespace shop")
    objects = shop.select()
    for _ in range(300):
        writes = count()

        def interrupt(method, path, body, writes=writes):
            if "dryRun" not in path and next(writes):
                raise BackupError("interrupted")

        with monkeypatch.context() as patch, suppress(BackupError):
            before_each_write(patch, shop.api, interrupt)
            assert not failed(shop.recover(objects))
            break
    shop.assert_recovered()


@pytest.mark.parametrize(
    ("deleted", "rejected", "affected"),
    [
        ("deployment/web", "Deployment", {"Deployment", "ReplicaSet"}),
        ("deployment/web netpol/sample", "NetworkPolicy", {"NetworkPolicy", "Deployment", "ReplicaSet"}),
    ],
)
def test_rejected_object_affects_only_related_objects_until_the_next_run(
    shop, monkeypatch, deleted, rejected, affected
):
    def reject(method, path, body):
        if body.get("kind") == rejected:
            raise APIRequestRejected(403, "denied")

    shop.kubectl(f"delete --cascade=foreground ingress/sample {deleted}")
    with monkeypatch.context() as patch:
        before_each_write(patch, shop.api, reject)
        assert {name.split()[0] for name in failed(shop.recover())} == affected
    assert not failed(shop.recover())
    shop.assert_recovered()


@pytest.mark.parametrize("section", ["labels", "annotations"])
def test_changed_metadata_of_every_kind_is_reported_and_reverted(shop, section):
    edited = [each for each in shop.ids if each.namespace or each.kind == "Namespace"]
    for each in edited:
        shop.api.patch(each, {"metadata": {section: {"edited": "yes"}}})
    assert {each.name for each in shop.recover() if f"{section}.edited" in each.detail} == set(map(str, edited))
    assert not failed(shop.recover(overwrite=True))
    shop.assert_recovered()


def test_overwrite_rolls_back_a_deployment_while_its_controller_runs(shop):
    shop.kubectl("create deployment rolled --image=good -n default")
    assert until(lambda: any(b"/pods/default/rolled" in key for key in shop.read_store()))
    objects = shop.select("default", "deploy/rolled", stored=shop.read_store())
    for attempt in range(5):
        shop.kubectl(f"set image deployment/rolled good=bad:{attempt} -n default")
        assert [each[:2] for each in changed(shop.recover(objects, overwrite=True))] == [
            ("overwrite", "Deployment default/rolled")
        ]
        assert shop.kubectl("get deployment rolled -n default -o jsonpath={..image}") == "good"


def test_overwrite_restores_a_removed_owner_reference(shop):
    owner = shop.api.create(manifest("ConfigMap", name="owner"))["metadata"]
    references = [{"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": owner["uid"]}]
    owned = ArchivedObject(shop.api.create(manifest("Secret", metadata={"ownerReferences": references})))
    shop.api.patch(owned.id, {"metadata": {"ownerReferences": None}})
    assert [each.action for each in shop.recover([owned], overwrite=True)] == ["overwrite"]
    assert shop.api.get(owned.id)["metadata"]["ownerReferences"] == references


@pytest.mark.parametrize(
    ("name", "kinds"),
    [
        ("ingresses", "Ingress"),
        ("netpol", "NetworkPolicy"),
        ("cm,hpa.v2.autoscaling", "ConfigMap HorizontalPodAutoscaler"),
        ("services", "Service EndpointSlice"),
        ("databases.example", "Database"),
        ("secrets.v1.", "Secret"),
    ],
)
def test_kinds_are_selected_by_their_kubectl_names(shop, name, kinds):
    assert {each.id.kind for each in shop.select("shop", name) if not each.is_prerequisite} == set(kinds.split())


def test_service_keeps_its_free_node_port_when_its_other_addresses_are_taken(shop):
    spec = shop.api.get(ObjectID("v1", "Service", "shop", "public"))["spec"]
    spec["ports"][1]["nodePort"] = 30001
    archived = ArchivedObject(manifest("Service", spec=spec))
    (outcome,) = shop.recover([archived])
    assert (outcome.action, outcome.detail.count("is unavailable")) == ("create", 3)
    assert shop.api.get(archived.id)["spec"]["ports"][1]["nodePort"] == 30001
    assert not changed(shop.recover([archived], overwrite=True))


def test_impersonated_namespace_administrator_skips_cluster_objects_without_failing(shop):
    config = parse_yaml(shop.plane.kubeconfig.read_bytes())
    config["users"][0]["user"] |= {"as": "tenant", "as-groups": ["staff", "tenants"]}
    path = shop.plane.kubeconfig.with_name("tenant")
    path.write_text(json.dumps(config))
    with closing(KubernetesAPI(read_kubeconfig(path))) as api:
        outcomes = shop.recover(api=api)
    assert not changed(outcomes)
    assert ("skip", "PersistentVolume data") in [each[:2] for each in outcomes]


def test_deleted_definition_is_recovered_with_an_object_whose_stored_version_is_not_served(shop):
    definition = parse_yaml((HERE / "definition.yaml").read_bytes().replace(b"example.com", b"example.org"))
    widget = manifest("Database", "example.org/v1", spec={"size": 1})
    shop.api.create(definition)
    assert until(lambda: shop.api.serves(ObjectID.of(widget)))
    shop.kubectl("apply --server-side --validate=false -n default -f -", json.dumps(widget))
    (old,) = definition["spec"]["versions"]
    versions = [old | {"served": False, "storage": False}, old | {"name": "v2"}]
    shop.api.patch(ObjectID.of(definition), {"spec": {"versions": versions}})
    objects = shop.select("", "crd/databases.example.org", stored=shop.read_store())
    shop.kubectl("delete crd databases.example.org")
    with closing(KubernetesAPI(read_kubeconfig(shop.plane.kubeconfig))) as api:
        assert not failed(shop.recover(objects, api))
        assert api.get(ObjectID("example.org/v2", "Database", "default", "a"))["spec"] == {"size": 1}
        assert not changed(shop.recover(objects, api, overwrite=True))


def test_custom_resource_is_not_created_while_its_secret_is_rejected(shop):
    database = ArchivedObject(manifest("Database", "example.com/v1", metadata={"uid": "old"}), is_custom=True)
    owner = {"apiVersion": "example.com/v1", "kind": "Database", "name": "a", "uid": "old"}
    secret = ArchivedObject(manifest("Secret", name="Invalid", metadata={"ownerReferences": [owner]}))
    assert "Secret default/Invalid" in failed(shop.recover([database, secret]))["Database default/a"]


def test_built_in_object_fails_if_its_served_version_would_drop_a_field(shop):
    claim = ArchivedObject(manifest("ResourceClaim", "resource.k8s.io/v1alpha2", spec={"resourceClassName": "gpu"}))
    assert "unknown field" in failed(shop.recover([claim]))["ResourceClaim default/a"]
