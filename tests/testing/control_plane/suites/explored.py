"""A user's tests for test_exploration.py. The code under test is synchronous, so no result depends on timing."""

import secrets
from contextlib import suppress
from threading import Semaphore

import pytest
from kubernetes import client, config, watch
from urllib3.exceptions import HTTPError

pytestmark = [pytest.mark.explore_faults(timeout=0.01, settle=0.01), pytest.mark.usefixtures("control_plane")]
ERRORS = []


@pytest.fixture(autouse=True)
def no_wait_for_retries(monkeypatch):
    monkeypatch.setattr("pyetcd.testing.kubernetes.exploration.run._REACTION_SECONDS", 0)


@pytest.fixture
def own(control_plane):
    return client.CoreV1Api(config.new_client_from_config(str(control_plane.kubeconfig)))


def create(api=None, **metadata):
    return (api or client.CoreV1Api()).create_namespaced_config_map("default", {"metadata": metadata})


def ensure(**metadata):
    try:
        create(**metadata)
    except client.ApiException:
        with suppress(client.ApiException):
            create(**metadata)


def test_correct(own):
    create(own, name="own")
    ensure(name=f"a-{secrets.token_hex(8)}", labels={"random": secrets.token_hex(8)})


def test_lost():
    ensure(generateName="a-")


@pytest.mark.explore_faults(accept="lost:*")
def test_accepted():
    ensure(generateName="a-")


class TestMethod:
    def test_conflict(self):
        assert not vars(self)
        self.api = client.CoreV1Api()
        found = self.api.read_namespace("default")
        found.metadata.labels["a"] = "b"
        with suppress(client.ApiException):
            self.api.replace_namespace("default", found)


def test_expire(own):
    name = f"a-{secrets.token_hex(8)}"  # The watch stays open, and must not see later runs.
    query = {
        "resource_version": create(own, name=name).metadata.resource_version,
        "field_selector": f"metadata.name={name}",
    }
    own.delete_namespaced_config_map(name, "default")
    next(watch.Watch().stream(client.CoreV1Api().list_namespaced_config_map, "default", **query))


def test_crash(control_plane):
    starts = Semaphore(0)
    with control_plane.manage_operator(start=starts.release, stop=bool):
        while starts.acquire():
            if client.CoreV1Api().list_namespaced_config_map("default").items:
                break
            with suppress(HTTPError):
                ensure(name="a")
                ensure(name="b")
                break


@pytest.mark.asyncio
async def test_asyncio():
    ensure(name="a")


def test_flaky():
    try:
        create(name="a")
    except client.ApiException as error:
        ERRORS.append(error)
        assert len(ERRORS) > 1
        ensure(name="a")


def test_no_credentials(control_plane):
    stranger = config.new_client_from_config(str(control_plane.operator_kubeconfig))
    stranger.configuration.api_key, stranger.configuration.refresh_api_key_hook = {}, None
    with pytest.raises(client.ApiException, match="403"):
        create(client.CoreV1Api(stranger), name="a")
    ensure(name="a")


def test_unexplored(own):
    create(own, name="a")


def test_broken():
    raise ValueError("broken without a fault")


@pytest.mark.explore_faults(ignored=[])
def test_bad_marker(): ...
