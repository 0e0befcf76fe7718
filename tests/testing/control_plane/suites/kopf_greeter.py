"""Keeps a ConfigMap with the text of each Greeting. The variable BUG plants a bug for one kind of fault."""

import os
import time
from contextlib import suppress
from threading import Thread

import kopf
from kubernetes import client, config

BUG = os.environ.get("BUG")
config.load_kube_config()
core, custom = client.CoreV1Api(), client.CustomObjectsApi()


@kopf.on.startup()
def configure(settings, **_):
    settings.posting.enabled = False
    settings.networking.error_backoffs = [0.1] * 5
    if BUG != "expire":
        Thread(target=remove_orphans, daemon=True).start()


@kopf.on.create("greetings", backoff=0.1)
def publish(name, namespace, spec, **_):
    metadata = {"generateName": f"{name}-"} if BUG == "lost" else {"name": name}
    try:
        page = core.create_namespaced_config_map(namespace, {"metadata": metadata | {"labels": {"greeting": name}}})
    except client.ApiException as error:
        if (BUG, error.status) in (("fail", 500), ("crash", 409)):
            return "done"
        if error.status != 409:
            raise
        page = core.read_namespaced_config_map(name, namespace)
    page.data = {"text": spec["text"]}
    try:
        core.replace_namespaced_config_map(page.metadata.name, namespace, page)
    except client.ApiException as error:
        if (BUG, error.status) != ("conflict", 409):
            raise
    return "done"


@kopf.on.event("greetings")
def remove_on_event(type, name, namespace, **_):
    if BUG == "expire" and type == "DELETED":
        core.delete_namespaced_config_map(name, namespace)


def remove_orphans():
    while True:
        time.sleep(0.3)
        with suppress(client.ApiException):
            pages = core.list_namespaced_config_map("default", label_selector="greeting").items
            greetings = custom.list_namespaced_custom_object("example.org", "v1", "default", "greetings")["items"]
            for page in pages:
                if all(each["metadata"]["name"] != page.metadata.labels["greeting"] for each in greetings):
                    core.delete_namespaced_config_map(page.metadata.name, "default")
