"""Makes a control plane the default cluster of Kubernetes clients, in this process and in its subprocesses.

The client libraries are never imported here. A library that is imported later reads the environment by itself.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import lru_cache, wraps
from importlib.util import find_spec
from operator import attrgetter
from pathlib import Path
from typing import Any, NamedTuple
from unittest.mock import patch
from urllib.parse import urlsplit

from pyetcd.go_compat.yaml import parse_yaml

_HOME_CONFIG = "~/.kube/config"
_POD_TOKEN = "/var/run/secrets/kubernetes.io/serviceaccount/token"
_NO_CONFIG = f"{os.devnull}/this-fixture-must-request-control_plane"
_OVERRIDES = ("KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT", "KUBERNETES_MASTER", "HELM_KUBE")
"""Prefixes of the environment variables that take precedence over KUBECONFIG."""
_LIGHTKUBE = "lightkube.core.generic_client"
_GENERATED_CLIENTS = ("kubernetes", "kubernetes.aio", "kubernetes_asyncio")


class Cluster(NamedTuple):
    kubeconfig: Path
    url: str
    token: str
    certificate: Path


class _Library(NamedTuple):
    module: str
    client: str
    send: str  # a method of ``client`` that runs before a request is sent
    settings: str  # the attribute of ``client`` that holds the settings
    settings_class: tuple[str, str]
    url: str  # the attribute of the settings


_LIBRARIES = (
    *(
        _Library(f"{name}.client.api_client", "ApiClient", "update_params_for_auth", "configuration",
                 (f"{name}.client.configuration", "Configuration"), "host")
        for name in _GENERATED_CLIENTS
    ),
    *(
        _Library("kr8s._api", "Api", method, "auth", ("kr8s._auth", "KubeAuth"), "server")
        for method in ("call_api", "open_websocket")
    ),
    *(
        _Library(_LIGHTKUBE, client, method, "", (_LIGHTKUBE, "GenericClient"), "config.cluster.server")
        for client, method in (
            ("GenericClient", "prepare_request"),
            ("GenericSyncClient", "ws_request"),
            ("GenericAsyncClient", "ws_request"),
        )
    ),
)  # fmt: skip


@contextmanager
def default_cluster(cluster: Cluster | None) -> Iterator[None]:
    """Point the default configuration to ``cluster`` during the block. With None, loading it fails."""
    kubeconfig = str(cluster.kubeconfig) if cluster else _NO_CONFIG
    forbidden = _configured_servers() - {_address(cluster.url) if cluster else None}
    with ExitStack() as undo:
        for library in _LIBRARIES:
            _guard(library, forbidden, undo)
        for package in _GENERATED_CLIENTS:
            _redirect_generated_client(package, kubeconfig, cluster, undo)
        _replace("kr8s._api", "Api._instances", {}, {}, undo)  # kr8s.api() returns any client that still exists.
        if error := _loaded("lightkube.core.exceptions", "ConfigError"):  # In a Pod, it would raise KeyError.
            config = _loaded("lightkube.config.kubeconfig", "KubeConfig")
            undo.enter_context(patch.object(config, "from_service_account", side_effect=error("disabled by pyetcd")))
        saved = {name: os.environ.pop(name) for name in list(os.environ) if name.startswith(_OVERRIDES)}
        undo.callback(os.environ.update, saved | {name: os.environ[name] for name in {"KUBECONFIG"} & {*os.environ}})
        undo.callback(os.environ.pop, "KUBECONFIG", None)
        os.environ["KUBECONFIG"] = kubeconfig
        yield


def check_kopf_login() -> None:
    """Raise ValueError if kopf would use this Pod's service account, which no environment variable can prevent."""
    libraries = ("kubernetes", "kubernetes_asyncio", "pykube")
    if os.path.exists(_POD_TOKEN) and find_spec("kopf") and not any(map(find_spec, libraries)):
        raise ValueError(
            f"kopf would connect to this Pod's cluster with {_POD_TOKEN}, because no Kubernetes client library is "
            "installed. Run 'pip install kubernetes', or set automountServiceAccountToken to false"
        )


def environment_for(kubeconfig: Path) -> dict[str, str]:
    """Return this process's environment, with ``kubeconfig`` as the only way to a cluster."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(_OVERRIDES)}
    return kept | {"KUBECONFIG": str(kubeconfig)}


def _loaded(module: str, path: str, default: Any = None) -> Any:
    try:
        return attrgetter(path)(sys.modules[module]) if path else sys.modules[module]
    except (KeyError, AttributeError):
        return default


def _replace(module: str, path: str, value: object, initial: object, undo: ExitStack) -> None:
    """Set an attribute until ``undo`` closes. If the module is imported meanwhile, it then gets ``initial``."""
    owner, _, name = path.rpartition(".")

    def assign(new: object) -> None:
        if hasattr(found := _loaded(module, owner), name):
            setattr(found, name, new)

    undo.callback(assign, _loaded(module, path, initial))
    assign(value)


def _redirect_generated_client(package: str, kubeconfig: str, cluster: Cluster | None, undo: ExitStack) -> None:
    original = os.environ.get("KUBECONFIG", os.path.expanduser(_HOME_CONFIG))
    for module in (f"{package}.config", f"{package}.config.kube_config"):  # They read KUBECONFIG on import.
        _replace(module, "KUBE_CONFIG_DEFAULT_LOCATION", kubeconfig, original, undo)
    module = f"{package}.client.configuration"
    settings = _loaded(module, "Configuration._default")
    if cluster and (configuration := _loaded(module, "Configuration")):
        settings = configuration()
        settings.host, settings.ssl_ca_cert, settings.proxy = cluster.url, str(cluster.certificate), None
        settings.api_key = dict.fromkeys(("authorization", "BearerToken"), f"Bearer {cluster.token}")
    _replace(module, "Configuration._default", settings, None, undo)
    _replace(f"{package}.client.api_client", "ApiClient._default", None, None, undo)


def _guard(library: _Library, forbidden: set[tuple[str, int]], undo: ExitStack) -> None:
    """Make the requests to a ``forbidden`` server fail, unless the client is configured for it during the block."""
    client, settings_class = _loaded(library.module, library.client), _loaded(*library.settings_class)
    if not (forbidden and settings_class and hasattr(client, library.send)):
        return
    create, send = settings_class.__init__, getattr(client, library.send)

    @wraps(create)
    def create_and_mark(self: Any, *arguments: Any, **options: Any) -> None:
        self._pyetcd_is_deliberate = True
        create(self, *arguments, **options)

    @wraps(send)
    def check_and_send(self: Any, *arguments: Any, **options: Any) -> Any:
        settings = getattr(self, library.settings, self)
        url = attrgetter(library.url)(settings)
        if _address(url) in forbidden and not hasattr(settings, "_pyetcd_is_deliberate"):
            raise RuntimeError(
                f"refused a request to {url}, which is not the test's control plane. The client was configured before "
                "the test, for example on import. Create it in the test, or in a fixture that requests control_plane"
            )
        return send(self, *arguments, **options)

    undo.enter_context(patch.object(settings_class, "__init__", create_and_mark))
    undo.enter_context(patch.object(client, library.send, check_and_send))


def _configured_servers() -> set[tuple[str, int]]:
    """Return the addresses that the default configuration can currently lead to."""
    servers = set()
    with suppress(KeyError, ValueError):
        servers.add((os.environ["KUBERNETES_SERVICE_HOST"], int(os.environ["KUBERNETES_SERVICE_PORT"])))
    for name in (_HOME_CONFIG, *os.environ.get("KUBECONFIG", "").split(os.pathsep)):
        with suppress(OSError, ValueError, LookupError, TypeError):  # No client can use such a file either.
            if os.path.isfile(path := os.path.expanduser(name)):
                servers |= _servers_in(Path(path).read_bytes())
    return servers


@lru_cache(16)
def _servers_in(kubeconfig: bytes) -> set[tuple[str, int]]:
    servers = set()
    for each in parse_yaml(kubeconfig)["clusters"]:
        with suppress(ValueError, LookupError, TypeError):  # Clients ignore an invalid entry that they do not use.
            servers.add(_address(each["cluster"]["server"]))
    return servers


def _address(url: str) -> tuple[str, int]:
    parts = urlsplit(url if "//" in url else f"//{url}")
    return parts.hostname or "", parts.port or (80 if parts.scheme == "http" else 443)
