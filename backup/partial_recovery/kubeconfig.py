"""Read the API server's address and the user's credentials from a kubeconfig file."""

from __future__ import annotations

import json
import os
import ssl
import subprocess
import tempfile
from base64 import b64decode
from pathlib import Path
from typing import Any, NamedTuple

import yaml

from ..errors import BackupError

UNSUPPORTED = ("auth-provider", "username", "as", "as-groups", "as-uid", "proxy-url")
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


def read_kubeconfig(path: Path, context_name: str = "") -> KubeAccess:
    """Read a kubeconfig file, and return the connection settings of one context.

    ``context_name`` defaults to the file's current context.

    Raises:
        BackupError: If the file is invalid, lacks the context or uses an unsupported setting. Also if a certificate is
            unusable or a credential plugin fails.
        OSError: If the kubeconfig file, or a file that it refers to, cannot be read.
    """
    try:
        config = yaml.safe_load(path.read_bytes())
        context = _find(config, "context", context_name or config.get("current-context") or "", path)
        cluster = _find(config, "cluster", context["cluster"], path)
        user = _find(config, "user", context["user"], path) if context.get("user") else {}
        for name in UNSUPPORTED:
            if cluster.get(name) or user.get(name):
                raise BackupError(
                    f"the {name} setting in {path} is not supported. Run 'kubectl proxy', and pass a kubeconfig file "
                    "whose server is that proxy"
                )
        return _access(cluster, user, path.parent)
    except ssl.SSLError as error:
        raise BackupError(f"cannot load a certificate or key from {path}: {error}") from None
    except (yaml.YAMLError, LookupError, TypeError, AttributeError, ValueError):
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
    token = user.get("token") or (user.get("tokenFile") and (directory / user["tokenFile"]).read_text()) or ""
    certificate = _pem(user, "client-certificate", directory) + b"\n" + _pem(user, "client-key", directory)
    if user.get("exec"):
        status = _run_plugin(user["exec"], cluster, directory)
        token = status.get("token", "")
        certificate = f"{status.get('clientCertificateData', '')}\n{status.get('clientKeyData', '')}".encode()
    if certificate.strip():
        with tempfile.NamedTemporaryFile() as file:  # The ssl module loads certificates only from files.
            file.write(certificate)
            file.flush()
            tls.load_cert_chain(file.name, password="")
    return KubeAccess(cluster["server"], tls, cluster.get("tls-server-name", ""), token.strip())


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
        spec["cluster"] = cluster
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
