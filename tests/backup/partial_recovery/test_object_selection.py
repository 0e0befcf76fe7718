"""The objects that a recovery selects, their order, and the manifests that it sends."""

import json
from unittest.mock import Mock

import pytest
from pyetcd.backup.errors import BackupError
from pyetcd.backup.partial_recovery import workload_state
from pyetcd.backup.partial_recovery.finished_jobs import TTL, create_finished_job
from pyetcd.backup.partial_recovery.kubernetes_manifests import (
    in_creation_order,
    skip_reason,
    to_manifest,
    with_generation,
)
from pyetcd.backup.partial_recovery.object_selection import ObjectQuery, ObjectSelector

from tests.backup.partial_recovery.stored_objects import as_json, as_protobuf

DEFINITION = {
    "group": "example.com",
    "version": "v1",
    "names": {"kind": "Widget"},
    "versions": [{"name": "v1"}],
    "validation": {"openAPIV3Schema": {}},
    "additionalPrinterColumns": [{"JSONPath": ".spec"}],
}
STORED = {
    "namespaces/kube-system": as_json("v1", "Namespace", "kube-system"),
    "namespaces/shop": as_json("v1", "Namespace", "shop"),
    "deployments/shop/web": as_json("apps/v1", "Deployment", "web", "shop", status={"replicas": 1}),
    "deployments/other/web": as_json("apps/v1", "Deployment", "web", "other"),
    "replicasets/shop/web-1": as_json("apps/v1", "ReplicaSet", "web-1", "shop", "web"),
    "pods/shop/web-1-a": as_json("v1", "Pod", "web-1-a", "shop", "web-1", spec={}),
    "events/shop/started": as_json("v1", "Event", "started", "shop"),
    "resourcequotas/shop/limit": as_json("v1", "ResourceQuota", "limit", "shop"),
    "persistentvolumeclaims/shop/data": as_json(
        "v1", "PersistentVolumeClaim", "data", "shop", spec={"volumeName": "disk"}
    ),
    "persistentvolumes/disk": as_json("v1", "PersistentVolume", "disk", spec={}),
    "persistentvolumes/unused": as_json("v1", "PersistentVolume", "unused", spec={}),
    "example.com/widgets/shop/w": as_json("example.com/v1", "Widget", "w", "shop", status={"size": 1}),
    "apiextensions.k8s.io/customresourcedefinitions/widgets.example.com": as_json(
        "apiextensions.k8s.io/v1beta1", "CustomResourceDefinition", "widgets.example.com", spec=DEFINITION
    ),
}


def selector_for(query, more=(), prefixes=("/registry",), etcd_prefix=""):
    stored = {
        f"{prefix}/{path}".encode(): value for prefix in prefixes for path, value in (STORED | dict(more)).items()
    }
    return ObjectSelector({key: value for key, value in stored.items() if query.may_need(key)}, etcd_prefix, [])


def select(query, **options):
    return {each.id.name: each for each in in_creation_order(selector_for(query, **options).select(query))}


def test_namespace_objects_are_selected_in_the_order_needed_to_recreate_them():
    """Prerequisites come first, and dependents come before their owners."""
    assert list(select(ObjectQuery("shop"))) == [
        *("widgets.example.com", "shop", "disk", "data"),
        *("limit", "web-1-a", "web-1", "web", "w"),
    ]


@pytest.mark.parametrize("kind", ["Deployment", "deployment", "deployments", "deployments.apps"])
def test_selecting_an_object_by_kind_and_name_includes_its_dependents_and_its_namespace(kind):
    assert list(select(ObjectQuery("shop", kind, "web"))) == ["shop", "web-1-a", "web-1", "web"]


def test_selecting_an_object_by_name_fails_if_several_namespaces_have_an_object_with_that_name():
    with pytest.raises(BackupError, match=r"several objects match.*Pass --namespace"):
        select(ObjectQuery("", "Deployment", "web"))


def test_key_prefix_is_detected_unless_several_kubernetes_clusters_share_the_archive():
    assert "web" in select(ObjectQuery("shop"), prefixes=["/clusters/prod"])
    with pytest.raises(BackupError, match=r"\(/a, /a2\). Pass --etcd-prefix"):
        select(ObjectQuery("shop"), prefixes=["/a", "/a2"])
    assert "web" in select(ObjectQuery("shop"), prefixes=["/a", "/a2"], etcd_prefix="a/")


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        (b"k8s:enc:aescbc:v1:key:data", "--encryption-provider-config"),
        (b"k8s:enc:kms:v2:data", "kms provider"),
        (b"\xd9\xd9\xf7", "not a Kubernetes object"),
        (as_protobuf("example.com/v1", "Route", (1, b""), (2, "spec")), "has no schema for Route"),
    ],
)
def test_object_that_cannot_be_decoded_is_reported_with_the_reason(value, reason):
    selector = selector_for(ObjectQuery("shop"), {"secrets/shop/password": value})
    selector.select(ObjectQuery("shop"))
    assert reason in selector.unreadable["/registry/secrets/shop/password"]


def test_recovery_converts_a_custom_resource_definition_from_v1beta1_to_v1():
    manifest = to_manifest(select(ObjectQuery("shop"))["widgets.example.com"])
    assert manifest["apiVersion"] == "apiextensions.k8s.io/v1"
    assert manifest["spec"]["versions"] == [
        {"name": "v1", "schema": {"openAPIV3Schema": {}}, "additionalPrinterColumns": [{"jsonPath": ".spec"}]}
    ]


def test_manifest_omits_server_assigned_fields():
    """Only a custom resource keeps its status."""
    objects = select(ObjectQuery("shop"))
    assert to_manifest(objects["web-1"])["metadata"] == {"name": "web-1", "namespace": "shop"}
    assert "status" not in to_manifest(objects["web"])
    assert to_manifest(objects["w"])["status"] == {"size": 1}


def finished_job(condition, *owners):
    job = as_json("batch/v1", "Job", "j", "shop", status={"conditions": [{"type": condition, "status": "True"}]})
    job = json.loads(job)
    job["metadata"]["ownerReferences"] = [
        {"apiVersion": "batch/v1", "kind": kind, "name": "c", "uid": "c", "controller": True} for kind in owners
    ]
    return {"jobs/shop/j": json.dumps(job).encode()}


@pytest.mark.parametrize(("owners", "skipped"), [((), ["web-1-a"]), (("CronJob",), ["web-1-a", "j"])])
def test_recovery_skips_workload_owned_pods_and_only_the_finished_jobs_of_a_cron_job(owners, skipped):
    objects = select(ObjectQuery("shop"), more=finished_job("Complete", *owners))
    assert [name for name, each in objects.items() if skip_reason(each, {})] == skipped


def test_recovery_adjusts_observed_generation_to_the_new_generation_of_a_kubernetes_object():
    """A status is up to date if its ``observedGeneration`` equals the generation of the object."""
    status = {"observedGeneration": 7, "conditions": [{"observedGeneration": 6}]}
    assert with_generation(status, 7, 1) == {"observedGeneration": 1, "conditions": [{"observedGeneration": 0}]}


@pytest.mark.parametrize(("kind", "blocks"), [("Deployment", False), ("Widget", True), ("Secret", True)])
def test_unreadable_secret_blocks_only_the_recovery_of_secrets_and_custom_resources(kind, blocks):
    selector = selector_for(ObjectQuery("shop"), {"secrets/shop/password": b"k8s:enc:kms:v2:data"})
    selector.select(ObjectQuery("shop", kind))
    assert (bool(selector.unreadable), bool(selector.unchecked)) == (blocks, not blocks)


def test_misspelled_kind_in_a_list_is_rejected():
    with pytest.raises(BackupError, match="unknown kind 'secrts'"):
        select(ObjectQuery("shop", "deployments,secrts"))


@pytest.mark.parametrize("condition", ["SuccessCriteriaMet", "FailureTarget"])
def test_job_of_a_cron_job_whose_result_is_decided_is_skipped_while_its_pods_terminate(condition):
    assert "had finished" in skip_reason(select(ObjectQuery("shop"), more=finished_job(condition, "CronJob"))["j"], {})


@pytest.mark.parametrize(
    ("group", "kind"), [("rbac.authorization.k8s.io", "ClusterRoleBinding"), ("scheduling.k8s.io", "PriorityClass")]
)
def test_selected_cluster_wide_policy_is_created_before_workloads(group, kind):
    more = {f"{kind.lower()}/policy": as_json(f"{group}/v1", kind, "policy")}
    assert list(select(ObjectQuery("", f"deployments,{kind}"), more=more))[:2] == ["shop", "policy"]


@pytest.mark.parametrize(
    ("owners", "ttl", "is_skipped", "created_ttl"),
    [((), 60, True, 60), ((), 2**31 - 1, False, 2**31 - 1), (("Database",), 60, False, None)],
)
def test_only_a_job_without_an_owner_keeps_its_ttl_and_is_skipped_after_it(owners, ttl, is_skipped, created_ttl):
    job = select(ObjectQuery("shop"), more=finished_job("Complete", *owners))["j"]
    job.fields["spec"] = {TTL: ttl}
    job.fields["status"]["conditions"][0]["lastTransitionTime"] = "2020-01-01T00:00:00Z"
    assert bool(skip_reason(job, {})) == is_skipped
    assert create_finished_job(Mock(create=dict), job, job.fields)["spec"].get(TTL) == created_ttl


def test_recovery_waits_only_once_for_a_stopped_stateful_set_controller(monkeypatch):
    monkeypatch.setattr(workload_state, "poll", poll := Mock(return_value=None))
    wait = workload_state.ControllerWait()
    for _ in range(2):
        assert "did not respond" in workload_state._restore_current_revision(Mock(), Mock(), {}, "old", wait)
    assert [call.args[1] for call in poll.call_args_list] == [workload_state.CONTROLLER_SECONDS, 0]
