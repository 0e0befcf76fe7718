"""Webhooks that name a Service, the API server's outgoing connections, and flags that override the defaults."""

import json
import socket
import ssl
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPSConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import yaml
from twisted.internet.threads import blockingCallFromThread

from pyetcd.testing import ControlPlaneWarning
from pyetcd.testing.kubernetes.exploration.objects import StoredObjects
from pyetcd.testing.kubernetes.exploration.restart import Restart
from tests.clusters.cluster import eventually
from tests.testing.control_plane.planes import CRD_FILE, POD, create, manifest
from tests.testing.control_plane.suite_runner import guide_files

pytestmark = [pytest.mark.all, pytest.mark.filterwarnings("error::pyetcd.testing.ControlPlaneWarning")]
OPTIONS = {
    "webhooks": "redirect",
    "flags": ["--enable-admission-plugins", "ServiceAccount", "--authorization-mode=Node,RBAC"],
}
CLIENT = {"service": {"name": "hook", "namespace": "default", "path": "/check"}}
RULE = {"apiGroups": ["example.org"], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["greetings"]}
HOOK = {"name": "a.example.org", "sideEffects": "None", "admissionReviewVersions": ["v1"], "rules": [RULE]}
ADMISSION = manifest(
    "ValidatingWebhookConfiguration", "admissionregistration.k8s.io/v1", webhooks=[HOOK | {"clientConfig": CLIENT}]
)
GREETING = manifest("Greeting", "example.org/v1")
SECOND_VERSION = "/apis/example.org/v2/namespaces/default/greetings/a"


def converted_crd():
    crd = yaml.safe_load(CRD_FILE.read_text())
    crd["spec"]["versions"].append(crd["spec"]["versions"][0] | {"name": "v2", "storage": False})
    webhook = {"clientConfig": CLIENT, "conversionReviewVersions": ["v1"]}
    crd["spec"]["conversion"] = {"strategy": "Webhook", "webhook": webhook}
    return crd


@pytest.fixture
def load(plane, tmp_path):
    def load(*objects):
        (tmp_path / "a.json").write_text("\n".join(map(json.dumps, objects)))
        plane.load(tmp_path / "a.json")

    return load


def rejection(api, body):
    from kubernetes.client import ApiException

    try:
        api(body["kind"], body["apiVersion"]).create(body, dry_run="All")
    except ApiException as error:
        return str(error.body)
    return ""


def test_kopf_webhook_of_the_guide_validates_after_a_client_has_registered_it(plane, api, tmp_path):
    (tmp_path / "webhook.py").write_text(dict(guide_files("kubernetes-setup.md"))["webhook.py"])
    create(api, ADMISSION)
    hooks = plane.webhooks
    variables = {"KUBECONFIG": plane.kubeconfig, "WEBHOOK_PORT": str(hooks.port), "WEBHOOK_CERTS": hooks.cert_dir}
    with subprocess.Popen(
        [sys.executable, "-m", "kopf", "run", "-A", "webhook.py"], cwd=tmp_path, env=variables
    ) as kopf:
        try:
            assert eventually(lambda: "spec.text is required" in rejection(api, GREETING), 200)
            assert create(api, GREETING | {"spec": {"text": "a"}})
        finally:
            kopf.kill()


@contextmanager
def conversion_webhook(plane):
    class Converter(BaseHTTPRequestHandler):
        def do_POST(self):
            review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            asked = review.pop("request")
            objects = [each | {"apiVersion": asked["desiredAPIVersion"], "via": self.path} for each in asked["objects"]]
            review["response"] = {"uid": asked["uid"], "result": {"status": "Success"}, "convertedObjects": objects}
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps(review).encode())

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(plane.webhooks.certificate, plane.webhooks.key)
    with ThreadingHTTPServer(("127.0.0.1", plane.webhooks.port), Converter) as server, ThreadPoolExecutor(1) as pool:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        pool.submit(server.serve_forever, 0.05)
        try:
            yield
        finally:
            server.shutdown()


def test_redirected_conversion_webhook_converts_objects(plane, load):
    with conversion_webhook(plane):
        load(converted_crd(), GREETING)
        assert eventually(lambda: b'"via":"/check' in plane.api_server.get(SECOND_VERSION, 60)[1])


def test_only_converted_reads_wait_while_a_crashed_operator_restarts(plane, load, monkeypatch):
    def get(path):
        address, tls = plane.url.removeprefix("https://"), plane.api_server._client_context()
        with closing(HTTPSConnection(address, context=tls, timeout=120)) as client:
            client.request("GET", path, headers={"Authorization": f"Bearer {plane.token}"})
            return client.getresponse().status

    def stop():
        webhook.close()
        if not held:
            held.append(pool.submit(get, SECOND_VERSION))
            eventually(lambda: plane._proxies.test_reads._waiting)

    def start():
        assert get(SECOND_VERSION.replace("v2", "v1")) == 200
        webhook.enter_context(conversion_webhook(plane))
        assert get(SECOND_VERSION) == 200

    for module in ("proxy.write_gate", "exploration.restart"):
        monkeypatch.setattr(f"pyetcd.testing.kubernetes.{module}.MAX_SECONDS", 600)
    held, objects = [], StoredObjects(plane)
    load(converted_crd(), GREETING)
    with ThreadPoolExecutor(1) as pool, ExitStack() as webhook, plane.manage_operator(start=start, stop=stop):
        blockingCallFromThread(plane._proxies.test.reactor, Restart(objects).begin).result()
        assert held[0].result() == 200


def test_skipped_webhooks_do_not_block_requests(plane, api, load, monkeypatch):
    monkeypatch.setattr(plane.webhooks, "_mode", "skip")
    load(converted_crd(), ADMISSION)
    create(api, GREETING)
    assert plane.api_server.get(SECOND_VERSION, 60)[0] == 200


def test_loading_a_service_webhook_without_the_option_warns(plane, load, monkeypatch):
    monkeypatch.setattr(plane.webhooks, "_mode", None)
    with pytest.warns(ControlPlaneWarning, match="'redirect' or 'skip'"):
        load(ADMISSION)


@pytest.mark.parametrize(("host", "message"), [("127.0.0.2", b"only to localhost"), ("127.0.0.1", b"502 connection")])
def test_cluster_traffic_is_limited_to_localhost(plane, api, host, message):
    with socket.socket() as reserved:
        reserved.bind((host, 0))
        endpoints = {"kubeletEndpoint": {"Port": reserved.getsockname()[1]}}
        status = {"addresses": [{"type": "InternalIP", "address": host}], "daemonEndpoints": endpoints}
        create(api, manifest("Node", status=status))
        create(api, manifest("ServiceAccount", name="default"))
        create(api, manifest("Pod", spec=POD | {"nodeName": "a"}))
        assert message in plane.api_server.get("/api/v1/namespaces/default/pods/a/log", 60)[1]


def test_egress_filter_relays_a_connection_to_localhost(plane):
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket(socket.AF_UNIX) as client:
        client.connect(plane._proxies.egress.socket)
        client.sendall(b"CONNECT localhost:%d HTTP/1.1\r\n\r\n" % server.getsockname()[1])
        assert b" 200 " in client.recv(100)
        with server.accept()[0] as accepted:
            client.sendall(b"a")
            accepted.sendall(accepted.recv(1) + b"b")
            assert client.recv(2) == b"ab"


def test_proxy_closes_an_idle_watch_when_its_client_disconnects(plane):
    proxy = plane._proxies.operator
    with closing(
        HTTPSConnection(proxy.url.removeprefix("https://"), context=plane.api_server._client_context())
    ) as client:
        client.request("GET", "/api/v1/secrets?watch=1", headers={"Authorization": f"Bearer {plane.token}"})
        assert client.getresponse().status == 200
    assert eventually(lambda: not proxy.has_connections())


def test_flag_enables_the_admission_plugin_that_is_disabled_by_default(api):
    assert "service account" in rejection(api, manifest("Pod", spec=POD | {"serviceAccountName": "missing"}))


def test_load_creates_and_updates_an_object_with_a_duplicate_variable(api, load):
    for image in "ab":
        container = {"name": "a", "image": image, "env": [{"name": "A", "value": value} for value in "12"]}
        load(manifest("PodTemplate", template={"spec": {"containers": [container]}}))
        assert api("PodTemplate").get("a", "default").template.spec.containers[0].image == image


def test_loaded_objects_stay_until_their_last_checkpoint_ends(plane, load, monkeypatch):
    monkeypatch.setattr(plane.webhooks, "_mode", "skip")
    load(converted_crd(), GREETING)
    first = plane.checkpoint()
    load(converted_crd(), GREETING)
    with plane.checkpoint():
        first.end()
        assert plane.api_server.get(SECOND_VERSION, 60)[0] == 200
    assert [plane.api_server.get(SECOND_VERSION.replace("v2", each), 60)[0] for each in ("v1", "v2")] == [404, 404]
