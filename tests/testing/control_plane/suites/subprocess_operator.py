"""A user's tests for test_exploration.py, whose last test presses Ctrl-C."""

import os
import socket
import sys
from pathlib import Path

import pytest
from kubernetes import client

from pyetcd.launch.certificates import Authority
from pyetcd.launch.polling import poll

pytestmark = pytest.mark.explore_faults(settle=0.01)
AUTHORITY = Authority(Path("authority"))
FAILURES = []
OPERATOR = """
import os, signal, socket, subprocess, sys, time
if os.path.exists(sys.argv[2]):
    time.sleep(1)  # A write that does not wait would arrive before the port is open.
port = socket.create_server(("127.0.0.1", int(sys.argv[1])))
open(sys.argv[2], "w").close()
subprocess.run([os.environ["KUBEBUILDER_ASSETS"] + "/kubectl", "create", "secret", "generic", "a"])
signal.pause()
"""


@pytest.fixture(scope="session")
def control_plane_options():
    return {"flags": [f"--client-ca-file={Path(AUTHORITY.file).absolute()}"]}


def create(name):
    client.CoreV1Api().create_namespaced_config_map("default", {"metadata": {"name": name}})


def test_certificate(control_plane):
    settings = client.Configuration.get_default_copy()
    settings.api_key, (settings.cert_file, settings.key_file) = {}, AUTHORITY.issue("reader", "reader")
    api = client.AuthenticationV1Api(client.ApiClient(settings))
    assert api.create_self_subject_review({"kind": "SelfSubjectReview"}).status.user_info.username == "reader"
    api.api_client.set_default_header("Impersonate-Group", "system:masters")
    with pytest.raises(client.ApiException, match="403"):
        api.create_self_subject_review({"kind": "SelfSubjectReview"})


def test_webhook(control_plane, tmp_path):
    port = control_plane.webhooks.port
    hook = {"name": "a.example.org", "sideEffects": "None", "admissionReviewVersions": ["v1"]}
    hook["clientConfig"] = {"url": f"https://127.0.0.1:{port}/"}
    client.AdmissionregistrationV1Api().create_validating_webhook_configuration(
        {"metadata": {"name": "a"}, "webhooks": [hook]}
    )
    with control_plane.run_operator([sys.executable, "-c", OPERATOR, str(port), tmp_path / "started"], os.environ):
        traffic = control_plane._proxies.intercept_operator.traffic
        assert poll(lambda: any("create secrets" in line for line in traffic.log), 120)
        create("own")
        socket.create_connection(("127.0.0.1", port)).close()


def test_interrupted(control_plane):
    if FAILURES:
        raise KeyboardInterrupt
    try:
        create("interrupted")
    except client.ApiException as error:
        FAILURES.append(error)
        raise
