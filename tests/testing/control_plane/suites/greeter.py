"""A user's tests for the operator command in OPERATOR. They mention no fault."""

import os
import secrets

import pytest
from kubernetes import client, config

from pyetcd.launch.polling import poll
from tests.testing.control_plane.planes import CRD_FILE, manifest

GREETINGS = ("example.org", "v1", "default", "greetings")
SCOPE = os.environ["OPERATOR_SCOPE"]


@pytest.fixture(scope="session")
def control_plane_options():
    return {"manifests": CRD_FILE}


@pytest.fixture(scope=SCOPE, params=["correct", "lost", "fail", "conflict", "expire", "crash"])
def operator(control_plane_session, request):
    with control_plane_session.run_operator(os.environ["OPERATOR"], {"BUG": request.param}):
        yield


def test_greetings(control_plane, operator):
    with config.new_client_from_config(str(control_plane.kubeconfig)) as connection:
        api, suffix = client.CustomObjectsApi(connection), secrets.token_hex(4)

        def greet(name):
            body = manifest("Greeting", "example.org/v1", name, spec={"text": "hello"})
            api.create_namespaced_custom_object(*GREETINGS, body)
            assert poll(lambda: "publish" in api.get_namespaced_custom_object(*GREETINGS, name).get("status", ()), 120)

        greet(f"removed-{suffix}")
        greet(f"kept-{suffix}")
        api.delete_namespaced_custom_object(*GREETINGS, f"removed-{suffix}")


@pytest.mark.parametrize("repetition", range(7))
def test_baseline(control_plane, operator, repetition):
    test_greetings(control_plane, operator)
