"""Recovery of objects that admission, controllers or users have changed, through a real API server."""

import json
from contextlib import closing, suppress
from itertools import count, pairwise
from pathlib import Path
from unittest.mock import patch

import pytest
from pyetcd.backup.partial_recovery.kubeconfig import read_kubeconfig
from pyetcd.backup.partial_recovery.kubernetes_api import APIRequestRejected, KubernetesAPI, ObjectID
from pyetcd.backup.partial_recovery.object_selection import ObjectQuery, ObjectSelector
from pyetcd.backup.partial_recovery.recover_kubernetes_objects import ObjectRecovery

from tests.backup.programs import kubectl
from tests.migrate.workload import Client, until
from tests.testing.control_plane.planes import new_plane

pytestmark = pytest.mark.all
NUMBERS = count()
POD = {"containers": [{"name": "app", "image": "old"}]}
LABELS = {"labels": {"app": "a"}}
WORKLOAD = {"selector": {"matchLabels": {"app": "a"}}, "template": {"metadata": LABELS, "spec": POD}}
JOB = {"template": {"spec": POD | {"restartPolicy": "Never"}}}
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}


class Namespace:
    def __init__(self, plane, api):
        self.plane, self.api, self.name = plane, api, f"test-{next(NUMBERS)}"
        self.create("v1", "Namespace", self.name)
        assert until(lambda: self.list("serviceaccounts"))

    def kubectl(self, argv):
        return kubectl(self.plane.kubeconfig, f"-n {self.name} {argv}", "")

    def create(self, version, kind, name="a", metadata=None, **fields):
        metadata = {"name": name, "namespace": self.name, **(metadata or {})}
        return ObjectID.of(self.api.create({"apiVersion": version, "kind": kind, "metadata": metadata, **fields}))

    def list(self, resource, group="api/v1"):
        return self.api._request("GET", f"/{group}/namespaces/{self.name}/{resource}")["items"]

    def images(self):
        return [pod["spec"]["containers"][0]["image"] for pod in self.list("pods")]

    def back_up(self):
        self.stored = {kv.key: kv.value for kv in Client(self.plane.etcd.endpoint).get_all().kvs}

    def recover(self, kind="", api=None, **options):
        """Return the action for each kind of which an object was written, failed or differs."""
        objects = ObjectSelector(self.stored, "", []).select(ObjectQuery(self.name, kind), self.api.discover())
        outcomes = list(ObjectRecovery(api or self.api, objects, **options).run())
        print(*outcomes, sep="\n")  # pytest shows the details if a test fails.
        return {
            each.name.split()[0]: each.action
            for each in outcomes
            if each.action not in ("skip", "unchanged") or "differ" in each.detail
        }


@pytest.fixture(scope="module")
def plane():
    with new_plane(
        manifests=Path(__file__).with_name("definition.yaml"),
        controller_manager=True,
        controller_manager_flags=["--pvclaimbinder-sync-period=1s"],
    ) as plane:
        yield plane


@pytest.fixture
def namespace(plane):
    with closing(KubernetesAPI(read_kubeconfig(plane.kubeconfig))) as api:
        yield Namespace(plane, api)


TERM = {"topologyKey": "zone", "labelSelector": {}, "matchLabelKeys": ["app", "absent"]}
WEIGHTED = {"weight": 1, "podAffinityTerm": {"topologyKey": "zone", "labelSelector": {}, "mismatchLabelKeys": ["app"]}}


@pytest.mark.parametrize(
    "spec",
    [
        {"affinity": {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [TERM]}}},
        {"affinity": {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [WEIGHTED]}}},
        {"topologySpreadConstraints": [TERM | {"maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}]},
    ],
)
def test_pod_with_generated_selector_expressions_is_recovered_unchanged(namespace, spec):
    pod = namespace.create("v1", "Pod", metadata=LABELS, spec=POD | spec)
    original = namespace.api.get(pod)["spec"]
    namespace.back_up()
    namespace.kubectl("delete pod a")
    assert namespace.recover() == {"Pod": "create"}
    assert namespace.api.get(pod)["spec"] == original
    namespace.kubectl("label pod a app-")
    assert namespace.recover(overwrite=True) == {"Pod": "overwrite"}


def test_claim_without_a_class_binds_to_its_volume_after_a_default_class_was_added(namespace):
    volume = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/data"}}
    namespace.create("v1", "PersistentVolume", spec=volume)
    claim = namespace.create("v1", "PersistentVolumeClaim", spec=CLAIM)
    assert until(lambda: namespace.api.get(claim)["status"]["phase"] == "Bound")
    default = {"annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    namespace.create("storage.k8s.io/v1", "StorageClass", metadata=default, provisioner="example.com/disk")
    namespace.back_up()
    namespace.kubectl("delete pvc a")
    namespace.recover()
    namespace.kubectl("delete storageclass a")
    assert not namespace.api.get(claim)["spec"].get("storageClassName")
    assert until(lambda: namespace.api.get(claim)["status"]["phase"] == "Bound")
    assert not namespace.recover()


@pytest.mark.parametrize("verbs", ["get,create", "get,create,patch", "get,create,update"])
def test_user_with_few_permissions_recovers_an_object_without_leaving_a_label(namespace, verbs):
    namespace.kubectl(f"create role limited --verb={verbs} --resource=configmaps")
    namespace.kubectl("create rolebinding limited --role=limited --user=limited")
    settings = namespace.create("v1", "ConfigMap", data={"a": "b"})
    namespace.back_up()
    namespace.kubectl("delete configmap a")
    access = read_kubeconfig(namespace.plane.kubeconfig)._replace(headers=(("Impersonate-User", "limited"),))
    with closing(KubernetesAPI(access)) as api:
        assert namespace.recover("cm", api) == {"ConfigMap": "create"}
    assert "labels" not in namespace.api.get(settings)["metadata"]


@pytest.mark.parametrize("history", [0, 10])
def test_old_replica_set_starts_no_pods_beside_a_redeployed_deployment(namespace, history):
    deployment = namespace.create("apps/v1", "Deployment", spec=WORKLOAD)
    assert until(namespace.images)
    namespace.back_up()
    namespace.kubectl("delete deployment a --cascade=foreground")
    namespace.kubectl("create deployment a --image=new")
    namespace.api.patch(deployment, {"spec": {"revisionHistoryLimit": history}})
    assert until(lambda: namespace.images() == ["new"])
    assert namespace.recover() == {"Deployment": "skip", "ReplicaSet": "create"}
    assert sum(each["spec"]["replicas"] for each in namespace.list("replicasets", "apis/apps/v1")) == 1
    assert namespace.recover(overwrite=True)["Deployment"] == "overwrite"
    assert until(lambda: "old" in namespace.images())


def test_job_that_an_existing_cron_job_no_longer_has_runs_again_only_on_request(namespace):
    namespace.create("batch/v1", "CronJob", spec={"schedule": "@yearly", "jobTemplate": {"spec": JOB}})
    namespace.kubectl("create job run --from=cronjob/a")
    namespace.back_up()
    namespace.kubectl("delete job run")
    assert not namespace.recover(overwrite=True)
    assert namespace.recover("job") == {"Job": "create"}


def test_recovered_cron_job_lists_its_running_job_as_active(namespace):
    spec = {"schedule": "@yearly", "concurrencyPolicy": "Forbid", "jobTemplate": {"spec": JOB}}
    cron = namespace.create("batch/v1", "CronJob", spec=spec)
    # The controller starts a Job immediately if it has missed a scheduled time.
    namespace.api.patch(cron, {"status": {"lastScheduleTime": "2020-01-01T00:00:00Z"}}, "status")
    assert until(lambda: namespace.api.get(cron)["status"].get("active"))
    namespace.back_up()
    namespace.kubectl("delete cronjob a --cascade=foreground")
    assert namespace.recover() == {"CronJob": "create", "Job": "create"}
    (job,) = namespace.list("jobs", "apis/batch/v1")
    assert [each["uid"] for each in namespace.api.get(cron)["status"].get("active", ())] == [job["metadata"]["uid"]]


def test_partitioned_stateful_set_keeps_the_old_revision_below_its_partition(namespace):
    canary = {"replicas": 2, "podManagementPolicy": "Parallel", "updateStrategy": {"rollingUpdate": {"partition": 1}}}
    stateful_set = namespace.create("apps/v1", "StatefulSet", spec=WORKLOAD | canary)
    # Until the status names the old revision, the controller takes any new template for the current revision.
    assert until(lambda: namespace.api.get(stateful_set)["status"].get("currentRevision"))
    assert until(lambda: namespace.images() == ["old", "old"])
    namespace.kubectl("set image statefulset/a app=new")
    assert until(lambda: namespace.images() == ["old", "new"])
    namespace.back_up()
    namespace.kubectl("delete statefulset a --cascade=foreground")
    assert set(namespace.recover().values()) == {"create"}
    assert until(lambda: namespace.images() == ["old", "new"]), namespace.images()
    namespace.kubectl("delete pod a-0")
    assert until(lambda: namespace.images() == ["old", "new"]), namespace.images()
    assert not namespace.recover()


@pytest.mark.parametrize("alternates", [False, True])
def test_current_revision_is_written_again_if_a_late_controller_pass_changed_it(namespace, monkeypatch, alternates):
    apply_status, applied = namespace.api.apply_status, []

    def overwritten_once(current, status):
        applied.append(apply_status(current, status))
        if len(applied) == 1:
            for revision in ["late", status["currentRevision"]] if alternates else ["late"]:
                late = {"status": {"currentRevision": revision, "observedGeneration": 1}}
                namespace.api.patch(ObjectID.of(current), late, "status?fieldManager=controller")

    monkeypatch.setattr(namespace.api, "apply_status", overwritten_once)
    test_partitioned_stateful_set_keeps_the_old_revision_below_its_partition(namespace)
    assert len(applied) > 1


def test_dry_run_reports_that_an_immutable_object_cannot_be_overwritten(namespace):
    settings = namespace.create("v1", "ConfigMap", data={"a": "old"})
    namespace.back_up()
    namespace.api.patch(settings, {"data": {"a": "new"}, "immutable": True})
    assert namespace.recover() == {"ConfigMap": "skip"}
    assert namespace.recover(overwrite=True, dry_run=True) == namespace.recover(overwrite=True) == {"ConfigMap": "fail"}


@pytest.mark.parametrize(("old", "new"), [(1, True), ([{"a": False}], [{"a": 0}])])
def test_change_between_a_number_and_a_boolean_is_reverted(namespace, old, new):
    database = namespace.create("example.com/v1", "Database", spec={"value": old})
    namespace.back_up()
    namespace.api.patch(database, {"spec": {"value": new}})
    assert namespace.recover(overwrite=True) == {"Database": "overwrite"}
    assert json.dumps(namespace.api.get(database)["spec"]["value"]) == json.dumps(old)


def test_large_config_map_with_markup_is_recovered(namespace, tmp_path):
    (tmp_path / "page").write_text("<td></td>" * 115_000)
    namespace.kubectl(f"create configmap a --from-file={tmp_path}/page")
    namespace.back_up()
    namespace.kubectl("delete configmap a")
    assert namespace.recover() == {"ConfigMap": "create"}


def test_overwritten_service_gets_a_new_node_port_if_its_old_port_is_taken(namespace):
    spec = {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30002}]}
    service = namespace.create("v1", "Service", spec=spec)
    namespace.back_up()
    namespace.api.patch(service, {"spec": {"type": "ClusterIP"}})
    namespace.create("v1", "Service", "other", spec=spec)
    assert namespace.recover(overwrite=True, dry_run=True) == {"Service": "overwrite"}
    assert namespace.recover(overwrite=True) == {"Service": "overwrite"}
    assert namespace.api.get(service)["spec"]["type"] == "NodePort"
    assert not namespace.recover()


def test_overwrite_reverts_a_pod_that_was_resized_in_place(namespace):
    small, large = ({"name": "app", "image": "old", "resources": {"requests": {"cpu": cpu}}} for cpu in "12")
    pod = namespace.create("v1", "Pod", spec={"containers": [small]})
    namespace.back_up()
    namespace.api.patch(pod, {"spec": {"containers": [large]}}, "resize")
    namespace.kubectl("set image pod/a app=new")
    assert namespace.recover(overwrite=True, dry_run=True) == namespace.recover(overwrite=True) == {"Pod": "overwrite"}
    assert not namespace.recover()


def add_volume(namespace, name):
    spec = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/data"}}
    name = f"{namespace.name}-{name}"
    return namespace.create("v1", "PersistentVolume", name, spec=spec | {"storageClassName": namespace.name})


def bound_volumes(namespace):
    claims = namespace.list("persistentvolumeclaims")
    return [each["spec"]["volumeName"] for each in claims if each["status"]["phase"] == "Bound"]


@pytest.fixture
def volume(namespace):
    """Return the retained volume of a StatefulSet that was backed up and then deleted with its claim."""
    found = add_volume(namespace, "data")
    template = {"metadata": {"name": "data"}, "spec": CLAIM | {"storageClassName": namespace.name}}
    namespace.create("apps/v1", "StatefulSet", spec=WORKLOAD | {"volumeClaimTemplates": [template]})
    assert until(lambda: bound_volumes(namespace))
    namespace.back_up()
    namespace.kubectl("delete statefulset a --cascade=foreground")
    namespace.kubectl("delete pvc data-a-0")
    assert until(lambda: namespace.api.get(found)["status"]["phase"] == "Released")
    return found


@pytest.mark.parametrize("overwrite", [False, True])
def test_claim_with_another_volume_fails_and_holds_back_its_workload_until_it_is_deleted(namespace, volume, overwrite):
    empty = add_volume(namespace, "empty")
    namespace.create("v1", "PersistentVolumeClaim", "data-a-0", spec=CLAIM | {"storageClassName": namespace.name})
    if overwrite:
        spec = ObjectSelector(namespace.stored, "", []).select(ObjectQuery(namespace.name))
        spec = next(each.fields["spec"] for each in spec if each.id.kind == "StatefulSet")
        namespace.create("apps/v1", "StatefulSet", spec=spec | {"replicas": 0})
    assert until(lambda: bound_volumes(namespace) == [empty.name])
    actions = namespace.recover(overwrite=overwrite)
    assert actions["PersistentVolumeClaim"] == actions["StatefulSet"] == "fail"
    namespace.kubectl("delete pvc data-a-0")
    assert "fail" not in namespace.recover(overwrite=overwrite).values()
    assert until(lambda: bound_volumes(namespace) == [volume.name] and namespace.images())


@pytest.mark.parametrize("kind", ["", "sts"])
def test_workload_is_not_created_if_its_volume_belongs_to_another_claim(namespace, volume, kind):
    namespace.api.patch(volume, {"spec": {"claimRef": {"name": "other"}}})
    assert namespace.recover(kind)["StatefulSet"] == "fail"
    assert not namespace.list("statefulsets", "apis/apps/v1")


def test_workload_is_not_created_if_its_archived_claim_is_unreadable(namespace, volume):
    key = f"/registry/persistentvolumeclaims/{namespace.name}/data-a-0"
    del namespace.stored[key.encode()]
    assert namespace.recover(unreadable=[key])["StatefulSet"] == "fail"


@pytest.mark.parametrize("kind", ["pv,pvc", "sts"])
def test_claim_gets_its_retained_volume_with_any_selection(namespace, volume, kind):
    stored = {key: value for key, value in namespace.stored.items() if namespace.name.encode() in key}
    objects = ObjectSelector(stored, "/registry", []).select(ObjectQuery("", kind), namespace.api.discover())
    assert "rebind" in [each.action for each in ObjectRecovery(namespace.api, objects).run()]
    assert until(lambda: bound_volumes(namespace) == [volume.name])


@pytest.mark.parametrize("kind", ["", "cm"])
def test_dependents_of_a_skipped_pod_are_recovered_only_while_the_pod_exists(namespace, kind):
    namespace.create("apps/v1", "ReplicaSet", spec=WORKLOAD)
    assert until(namespace.images)
    owner = namespace.list("pods")[0] | {"kind": "Pod"}
    for name in ("lock", "child"):
        reference = {"apiVersion": "v1", "kind": owner["kind"], **{n: owner["metadata"][n] for n in ("name", "uid")}}
        created = namespace.create("v1", "ConfigMap", name, {"ownerReferences": [reference]})
        owner = namespace.api.get(created)
    namespace.back_up()
    namespace.kubectl("delete configmap child lock")
    assert namespace.recover(kind) == {"ConfigMap": "create"}
    namespace.kubectl("delete replicaset a")
    assert until(lambda: namespace.api.get(created) is None)
    assert "ConfigMap" not in namespace.recover(kind)


def recover_with_volumes(namespace, kind):
    stored = {key: value for key, value in namespace.stored.items() if namespace.name.encode() in key}
    objects = ObjectSelector(stored, "/registry", []).select(ObjectQuery("", kind), namespace.api.discover())
    return {each.name.split()[0]: each.action for each in ObjectRecovery(namespace.api, objects, overwrite=True).run()}


def add_bound_claim(namespace, volume, name="a"):
    spec = CLAIM | {"storageClassName": namespace.name, "volumeName": volume.name}
    claim = namespace.create("v1", "PersistentVolumeClaim", name, spec=spec)
    assert until(lambda: volume.name in bound_volumes(namespace))
    return claim


def delete_object(namespace, resource, target):
    namespace.kubectl(f"delete {resource} {target.name} --wait=false")
    assert until(lambda: namespace.api.get(target) is None)


def test_overwrite_does_not_make_kubernetes_delete_a_released_volume(namespace):
    volume = add_volume(namespace, "data")
    claim = add_bound_claim(namespace, volume)
    namespace.api.patch(volume, {"spec": {"persistentVolumeReclaimPolicy": "Delete"}})
    namespace.back_up()
    namespace.api.patch(volume, {"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
    delete_object(namespace, "pvc", claim)
    actions = recover_with_volumes(namespace, "pv")
    assert namespace.api.get(volume)["spec"]["persistentVolumeReclaimPolicy"] == "Retain"
    assert actions["PersistentVolume"] == "fail"
    assert recover_with_volumes(namespace, "pv,pvc")["PersistentVolume"] == "overwrite"
    assert until(lambda: bound_volumes(namespace))


def test_volume_of_another_claim_is_not_taken_and_the_waiting_claim_fails(namespace, volume):
    namespace.api.patch(volume, {"spec": {"claimRef": None}})
    add_bound_claim(namespace, volume, "other")
    spec = CLAIM | {"storageClassName": namespace.name, "volumeName": volume.name}
    namespace.create("v1", "PersistentVolumeClaim", "data-a-0", LABELS, spec=spec)
    actions = namespace.recover()
    recover_with_volumes(namespace, "pv,pvc")
    holder = namespace.api.get(volume)["spec"]["claimRef"]["name"]
    assert (holder, actions.get("PersistentVolumeClaim"), actions["StatefulSet"]) == ("other", "fail", "fail")


@pytest.fixture
def database(namespace):
    """Return a custom resource and its volume. The resource's Pod and claim were backed up and then deleted."""
    volume = add_volume(namespace, "data")
    claim = add_bound_claim(namespace, volume)
    found = namespace.create("example.com/v1", "Database", spec={"size": 1})
    owner = {"apiVersion": "example.com/v1", "kind": "Database", "name": "a"}
    metadata = {"ownerReferences": [owner | {"uid": namespace.api.get(found)["metadata"]["uid"]}]}
    mounts = {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "a"}}]}
    pod = namespace.create("v1", "Pod", metadata=metadata, spec=POD | mounts)
    namespace.back_up()
    namespace.api.patch(found, {"spec": {"size": 0}})
    delete_object(namespace, "pod", pod)
    delete_object(namespace, "pvc", claim)
    return found, volume


def test_stopped_custom_resource_is_not_reverted_if_the_claim_of_its_pod_fails(namespace, database):
    resource, volume = database
    namespace.api.patch(volume, {"spec": {"claimRef": {"name": "other"}}})
    assert namespace.recover(overwrite=True)["Database"] == "fail"
    assert namespace.api.get(resource)["spec"] == {"size": 0}


def test_selected_custom_resource_gets_the_claim_of_its_pod(namespace, database):
    assert namespace.recover("database", overwrite=True).get("PersistentVolumeClaim") == "create"


def owned_by(namespace, owner):
    uid = namespace.api.get(owner)["metadata"]["uid"]
    return {"ownerReferences": [{"apiVersion": owner.api_version, "kind": owner.kind, "name": owner.name, "uid": uid}]}


def archive_finished_job(namespace, conditions=("SuccessCriteriaMet", "Complete"), keep_owner=False, **status):
    """Back up a Database that owns a finished Job, whose TTL has expired since. By default, delete the Database."""
    database, then = namespace.create("example.com/v1", "Database"), "2020-01-01T00:00:00Z"
    metadata = {"name": "a", "namespace": namespace.name, **owned_by(namespace, database)}
    job = {"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": JOB | {"ttlSecondsAfterFinished": 60}}
    job = namespace.api.create(job, dry_run=True)
    conditions = [{"type": each, "status": "True", "lastTransitionTime": then} for each in conditions]
    job["status"] = {"startTime": then, "conditions": conditions, **status}
    namespace.back_up()
    namespace.stored[f"/registry/jobs/{namespace.name}/a".encode()] = json.dumps(job).encode()
    if not keep_owner:
        namespace.api._request("DELETE", namespace.api._path(database))
    return ObjectID.of(job)


@pytest.mark.parametrize(
    ("conditions", "status", "result"),
    [
        (["SuccessCriteriaMet", "Complete"], {"succeeded": 1}, "Complete"),
        (["SuccessCriteriaMet"], {"uncountedTerminatedPods": {"succeeded": ["uid"]}}, "Complete"),
        (["Failed"], {"failed": 7}, "Failed"),
        (["FailureTarget"], {"active": 1, "ready": 1, "terminating": 1}, "Failed"),
    ],
)
def test_finished_job_of_a_custom_resource_is_recovered_as_finished(namespace, conditions, status, result):
    job = archive_finished_job(namespace, conditions, **status)
    assert namespace.recover() == {"Database": "create", "Job": "create"}
    found = namespace.api.get(job)
    assert result in [each["type"] for each in found["status"]["conditions"]]
    assert found["spec"]["managedBy"] and not found["spec"]["suspend"] and found["metadata"]["ownerReferences"]
    assert not namespace.recover(overwrite=True)
    assert not namespace.images()


@pytest.mark.parametrize("obstacle", ["managedBy is dropped", "managedBy is refused", "status is refused"])
def test_job_that_cannot_be_recovered_as_finished_is_suspended(namespace, monkeypatch, capsys, obstacle):
    job, exchange = archive_finished_job(namespace), namespace.api._exchange

    def restricted(method, path, body):
        if obstacle == "status is refused":
            is_refused = path.endswith("/status")
        else:
            is_refused = (body or {}).get("spec", {}).pop("managedBy", None) and obstacle == "managedBy is refused"
        return (403, b"") if is_refused else exchange(method, path, body)

    monkeypatch.setattr(namespace.api, "_exchange", restricted)
    assert namespace.recover() == {"Database": "create", "Job": "create"}
    assert "recovered suspended" in capsys.readouterr().out and namespace.api.get(job)["spec"]["suspend"]
    assert not namespace.recover(overwrite=True)
    assert not namespace.images()


def test_expired_job_of_an_owner_that_was_never_deleted_is_recovered_only_with_overwrite(namespace):
    archive_finished_job(namespace, keep_owner=True)
    assert not namespace.recover()
    assert namespace.recover(overwrite=True) == {"Job": "create"}


def test_finished_job_is_recovered_if_its_owner_was_re_created(namespace):
    archive_finished_job(namespace)
    namespace.create("example.com/v1", "Database")
    assert namespace.recover() == {"Job": "create"}


def test_job_that_replaced_a_finished_job_is_not_overwritten(namespace):
    archive_finished_job(namespace)
    namespace.create("batch/v1", "Job", spec=JOB | {"backoffLimit": 1})
    assert namespace.recover(overwrite=True) == {"Database": "create"}


def test_job_gets_its_status_when_an_interrupted_recovery_is_repeated(namespace):
    job = archive_finished_job(namespace)
    with patch.object(namespace.api, "patch", side_effect=InterruptedError), pytest.raises(InterruptedError):
        namespace.recover()
    assert namespace.recover() == {"Database": "create", "Job": "create"}
    assert namespace.api.get(job)["status"]["completionTime"] and not namespace.images()


def archive_owned_status(namespace):
    owner = namespace.create("v1", "ConfigMap")
    database = namespace.create("example.com/v1", "Database", metadata=owned_by(namespace, owner))
    namespace.api.patch(database, {"status": {"phase": "Done"}}, "status")
    namespace.back_up()
    namespace.api._request("DELETE", namespace.api._path(database))
    return database


def test_status_of_an_owned_resource_is_the_next_request_after_its_creation(namespace):
    database = archive_owned_status(namespace)
    with patch.object(namespace.api, "_exchange", wraps=namespace.api._exchange) as exchange:
        namespace.recover()
    following = [after.args[:2] for before, after in pairwise(exchange.mock_calls) if before.args[0] == "POST"]
    assert following == [("PATCH", f"{namespace.api._path(database)}/status")]


@pytest.mark.parametrize("is_interrupted", [False, True])
@pytest.mark.parametrize(
    ("change", "subresource", "phase"),
    [({"status": {"phase": "Started"}}, "/status", "Started"), ({"metadata": LABELS}, "", "Done")],
)
def test_archived_status_is_written_unless_an_operator_wrote_a_status_first(
    namespace, capsys, change, subresource, phase, is_interrupted
):
    database, api, create = archive_owned_status(namespace), namespace.api, namespace.api.create

    def create_and_reconcile(fields):
        created = create(fields)
        api._request("PATCH", f"{api._path(database)}{subresource}?fieldManager=operator", change)
        if is_interrupted:
            raise InterruptedError
        return created

    with patch.object(api, "create", create_and_reconcile), suppress(InterruptedError):
        namespace.recover()
    assert "fail" not in namespace.recover().values()
    assert api.get(database)["status"] == {"phase": phase}
    assert ("newer status from operator" in capsys.readouterr().out) == (phase == "Started")


def test_rejected_status_fails_the_object_until_a_later_run_writes_it(namespace):
    database = archive_owned_status(namespace)
    with patch.object(namespace.api, "patch", side_effect=APIRequestRejected(403, "forbidden")):
        assert namespace.recover() == {"Database": "fail"}
    assert namespace.recover() == {"Database": "create"}
    assert namespace.api.get(database)["status"] == {"phase": "Done"}
