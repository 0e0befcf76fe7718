"""Read the API server's address and the user's credentials from a kubeconfig file."""

from __future__ import annotations

import json
import os
import ssl
import subprocess
import tempfile
from base64 import b64decode, b64encode
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote, urlsplit

from pyetcd.go_compat.yaml import parse_yaml

from ..errors import BackupError
from .proxy_tunnel import PROXY_PORTS

PLUGIN_EXTENSION = "client.authentication.k8s.io/exec"
PLUGIN_SECONDS = 300

Section = dict[str, Any]


class KubeAccess(NamedTuple):
    """How to connect to an API server.

    If ``server_name`` is set, the server's certificate is checked against that name instead of the host in the URL.
    """

    url: str
    tls: ssl.SSLContext
    server_name: str = ""
    token: str = ""
    headers: tuple[tuple[str, str], ...] = ()
    proxy_url: str = ""


def read_kubeconfig(path: Path, context_name: str = "") -> KubeAccess:
    """Read a kubeconfig file, and return the connection settings of one context.

    ``context_name`` defaults to the file's current context.

    Raises:
        BackupError: If the file is invalid, lacks the context or uses an unsupported setting. Also if a certificate is
            unusable or a credential plugin fails.
        OSError: If the kubeconfig file, or a file that it refers to, cannot be read.
    """
    try:
        config = parse_yaml(path.read_bytes())
        context = _find(config, "context", context_name or config.get("current-context") or "", path)
        cluster = _find(config, "cluster", context["cluster"], path)
        user = _find(config, "user", context["user"], path) if context.get("user") else {}
        proxy = urlsplit(cluster.get("proxy-url") or "")
        if proxy.geturl() and (proxy.scheme not in PROXY_PORTS or proxy.port == 0):
            raise BackupError(
                f"the proxy-url in {path} is not a valid http or socks5 URL. Run 'kubectl proxy', and pass a "
                "kubeconfig file whose server is that proxy"
            )
        return _access(cluster, user, path.parent)
    except ssl.SSLError as error:
        raise BackupError(f"cannot load a certificate or key from {path}: {error}") from None
    except (LookupError, TypeError, AttributeError, ValueError):
        # The parser's message could quote a token.
        raise BackupError(f"{path} is not a valid kubeconfig file. Check it with 'kubectl config view'") from None


def _find(config: Section, kind: str, name: str, path: Path) -> Section:
    entries = {each["name"]: each.get(kind) or {} for each in config.get(f"{kind}s") or ()}
    if name not in entries:
        advice = f". Pass --context with one of: {', '.join(entries)}" if kind == "context" and entries else ""
        raise BackupError(f"{path} has no {kind} named {name!r}{advice}")
    return dict(entries[name])


def _access(cluster: Section, user: Section, directory: Path) -> KubeAccess:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if cluster.get("insecure-skip-tls-verify"):
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    elif authority := _pem(cluster, "certificate-authority", directory):
        tls.load_verify_locations(cadata=authority.decode("ascii", "ignore"))
    else:
        tls.load_default_certs()
    token = _token(user, directory)
    certificate = _pem(user, "client-certificate", directory) + b"\n" + _pem(user, "client-key", directory)
    if user.get("exec") and not (token or certificate.strip()):  # kubectl also prefers stored credentials.
        status = _run_plugin(user["exec"], cluster, directory)
        token = status.get("token") or ""
        certificate = f"{status.get('clientCertificateData') or ''}\n{status.get('clientKeyData') or ''}".encode()
    if certificate.strip():
        with tempfile.NamedTemporaryFile() as file:  # The ssl module loads certificates only from files.
            file.write(certificate)
            file.flush()
            tls.load_cert_chain(file.name, password="")
    server_name, proxy_url = cluster.get("tls-server-name") or "", cluster.get("proxy-url") or ""
    return KubeAccess(cluster["server"], tls, server_name, token.strip(), _headers(user), proxy_url)


def _token(user: Section, directory: Path) -> str:
    """Return the user's bearer token. As in kubectl, a readable ``tokenFile`` takes precedence over ``token``."""
    if user.get("tokenFile"):
        try:
            return Path(directory, user["tokenFile"]).read_text()
        except OSError:
            if not user.get("token"):
                raise
    provider = (user.get("auth-provider") or {}).get("config") or {}
    return str(user.get("token") or provider.get("id-token") or "")


def _headers(user: Section) -> tuple[tuple[str, str], ...]:
    """Return the HTTP headers for impersonation and basic authentication."""
    headers = [("Impersonate-User", user.get("as")), ("Impersonate-Uid", user.get("as-uid"))]
    headers += [("Impersonate-Group", group) for group in user.get("as-groups") or ()]
    for name, values in (user.get("as-user-extra") or {}).items():
        headers += [(f"Impersonate-Extra-{quote(name, safe='')}", value) for value in values]
    if user.get("username"):
        credentials = f"{user['username']}:{user.get('password') or ''}".encode()
        headers.append(("Authorization", f"Basic {b64encode(credentials).decode()}"))
    return tuple((name, str(value)) for name, value in headers if value)


def _cluster_info(cluster: Section, directory: Path) -> Section:
    """Return the description of the cluster that kubectl passes to a credential plugin."""
    names = ("server", "tls-server-name", "insecure-skip-tls-verify", "proxy-url", "disable-compression")
    info = {name: cluster[name] for name in names if cluster.get(name)}
    if authority := _pem(cluster, "certificate-authority", directory):
        info["certificate-authority-data"] = b64encode(authority).decode()
    extensions = {each["name"]: each.get("extension") for each in cluster.get("extensions") or ()}
    return {**info, "config": extensions.get(PLUGIN_EXTENSION)}


def _pem(section: Section, name: str, directory: Path) -> bytes:
    """Return a certificate or key from a kubeconfig section in PEM format, or ``b""`` if the section has none.

    For example, if ``name`` is "client-key", the function decodes the field ``client-key-data``. If that field is not
    set, it reads the file named in ``client-key``. A relative path is resolved against ``directory``.
    """
    if section.get(f"{name}-data"):
        return b64decode(section[f"{name}-data"])
    return Path(directory, section[name]).read_bytes() if section.get(name) else b""


def _run_plugin(plugin: Section, cluster: Section, directory: Path) -> Section:
    """Run a credential plugin as kubectl does, and return the credentials (the ``status`` field of its output)."""
    command = str(directory.absolute() / plugin["command"]) if os.sep in plugin["command"] else plugin["command"]
    spec: Section = {"interactive": plugin.get("interactiveMode") != "Never" and os.isatty(0)}
    if plugin.get("provideClusterInfo"):
        spec["cluster"] = _cluster_info(cluster, directory)
    request = json.dumps({"apiVersion": plugin["apiVersion"], "kind": "ExecCredential", "spec": spec})
    environment = {each["name"]: each["value"] for each in plugin.get("env") or ()}
    try:
        result = subprocess.run(
            [command, *(plugin.get("args") or ())],
            env={**os.environ, **environment, "KUBERNETES_EXEC_INFO": request},
            stdout=subprocess.PIPE,
            timeout=PLUGIN_SECONDS,
            check=True,
        )
        return dict(json.loads(result.stdout)["status"])
    except (OSError, subprocess.SubprocessError, ValueError, LookupError, TypeError):
        raise BackupError(
            f"the credential plugin {command} did not return credentials. Check that kubectl works with the same "
            "kubeconfig file"
        ) from None
