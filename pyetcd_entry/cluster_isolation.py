"""Hides the user's Kubernetes cluster from this process and its subprocesses.

This module is outside the ``pyetcd`` package, so that a package name conflict cannot turn off the protection.
"""

import atexit
import json
import os
import shutil
import socket
import sys
import tempfile
from functools import cache
from pathlib import Path

SETTING = "control_plane_isolation"
OVERRIDES = ("KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT", "KUBERNETES_MASTER", "HELM_KUBE")
"""Prefixes of the environment variables that take precedence over KUBECONFIG."""
GENERATED_CLIENTS = ("kubernetes", "kubernetes.aio", "kubernetes_asyncio")


@cache
def _no_server() -> str:
    """Return a URL without a scheme, whose port this process holds without listening. Errors show the path."""
    reserved = socket.socket()
    atexit.register(reserved.detach)
    reserved.bind(("127.0.0.1", 0))
    return f"127.0.0.1:{reserved.getsockname()[1]}/this-code-must-request-the-control_plane-fixture"


@cache
def private_directory() -> Path:
    """Return a temporary directory that exists until this process exits."""
    directory, owner = tempfile.mkdtemp(prefix="pyetcd-"), os.getpid()

    @atexit.register
    def remove() -> None:
        if os.getpid() == owner:
            shutil.rmtree(directory, ignore_errors=True)

    return Path(directory)


def hide_users_cluster() -> None:
    """Make the default configuration lead nowhere. This is never undone, because threads can outlive pytest.

    The configuration is valid, so that a module that loads it on import can still be imported.
    """
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": SETTING, "cluster": {"server": f"https://{_no_server()}"}}],
        "users": [{"name": SETTING, "user": {"token": "none"}}],
        "contexts": [{"name": SETTING, "context": {"cluster": SETTING, "user": SETTING}}],
        "current-context": SETTING,
    }
    path = private_directory() / SETTING
    path.write_text(json.dumps(config))
    set_kubeconfig(str(path))
    for package in GENERATED_CLIENTS:  # Another plugin may have loaded the user's configuration.
        if module := sys.modules.get(f"{package}.client.configuration"):
            module.Configuration.set_default(None)


def set_kubeconfig(path: str) -> None:
    """Make ``path`` the only source of the default configuration."""
    os.environ["KUBECONFIG"] = path
    for name in [name for name in os.environ if name.startswith(OVERRIDES)]:
        del os.environ[name]
    if not os.path.exists(path):
        # kubectl's default, localhost:8080, can be a kubectl proxy. With HTTPS, kubectl would ask for a password.
        os.environ["KUBERNETES_MASTER"] = f"http://{_no_server()}"
    for package in GENERATED_CLIENTS:
        for name in (f"{package}.config", f"{package}.config.kube_config"):  # They read KUBECONFIG on import.
            if module := sys.modules.get(name):
                vars(module)["KUBE_CONFIG_DEFAULT_LOCATION"] = path
