"""Runs ``pyetcd envtest``, and starts its servers with the flags that controller-runtime's envtest passes."""

import json
import os
import ssl
import subprocess
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from types import SimpleNamespace

from pyetcd.envtest.run_directory import RunDirectory
from pyetcd.launch.certificates import Authority
from pyetcd.launch.polling import poll
from pyetcd.launch.ports import free_port
from tests.servers import command_under_test

PATIENCE = 120
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
WAITING_COMMAND = "sh", "-c", 'echo "$TEST_ASSET_ETCD"; echo "$TEST_ASSET_KUBE_APISERVER"; read line; true'


def start(*arguments, **variables):
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    command = [*command_under_test(), "envtest", *arguments]
    return subprocess.Popen(command, env=os.environ | variables, text=True, process_group=0, **pipes)


@contextmanager
def suite(folder, *options):
    """Yield an object with the administrator's client as ``api``. Afterward, it has ``status`` and ``summary``."""
    with ExitStack() as servers, start(*options, "--", *WAITING_COMMAND) as process:
        run = start_servers(process, folder, servers)
        yield run
        run.summary = process.communicate(timeout=PATIENCE)[1]
        run.status = process.returncode


def start_servers(process, folder, servers):
    """Start the servers for the current run of WAITING_COMMAND, which ends with the next line of input."""
    etcd, api_server = (process.stdout.readline().strip() for _ in range(2))
    store, port, authority = f"http://127.0.0.1:{free_port()}", free_port(), Authority(folder)
    certificate, key = authority.server("apiserver")
    store_flags = [
        f"--advertise-client-urls={store}",
        f"--listen-client-urls={store}",
        f"--listen-peer-urls=http://127.0.0.1:{free_port()}",
        f"--data-dir={folder}/data",
        "--unsafe-no-fsync=true",
    ]
    api_flags = [
        "--advertise-address=192.0.2.1",  # The machine may have no default route.
        "--allow-privileged=true",
        "--authorization-mode=RBAC",
        "--bind-address=127.0.0.1",
        f"--cert-dir={folder}",
        f"--client-ca-file={authority.file}",
        f"--etcd-servers={store}",
        f"--secure-port={port}",
        f"--service-account-issuer=https://127.0.0.1:{port}/",
        f"--service-account-key-file={certificate}",
        f"--service-account-signing-key-file={key}",
        "--service-cluster-ip-range=10.0.0.0/24",
    ]
    for command in ([etcd, *store_flags], [api_server, *api_flags]):
        servers.enter_context(subprocess.Popen(["sh", "-c", 'ulimit -Sn 256; exec "$@"', "sh", *command]))
    run = SimpleNamespace(user=lambda *identity: API(port, authority, *identity))
    run.directory = RunDirectory(Path(etcd).parent)
    run.api = run.user("admin", "system:masters")
    assert poll(run.api.is_ready, PATIENCE)
    return run


class API:
    def __init__(self, port, authority, user, *groups):
        self._port = port
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._context.load_verify_locations(authority.file)
        if user:
            self._context.load_cert_chain(*authority.issue("user", user, organizations=groups))

    @contextmanager
    def open(self, method, path, body=None, headers=()):
        with closing(HTTPSConnection("127.0.0.1", self._port, timeout=PATIENCE, context=self._context)) as connection:
            connection.request(method, path, body and json.dumps(body), dict(headers))
            yield connection.getresponse()

    def status(self, *request):
        with self.open(*request) as response:
            return response.status

    def json(self, *request):
        with self.open(*request) as response:
            return json.load(response)

    def is_ready(self):
        with suppress(OSError, HTTPException):
            return self.status("GET", "/readyz") == self.status("GET", "/api/v1/namespaces/default") == 200


def owned(name, /, **reference):
    owner = {"apiVersion": "v1", "kind": "Secret", "name": "owner", "uid": "1", "controller": True} | reference
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "ownerReferences": [owner]}}
