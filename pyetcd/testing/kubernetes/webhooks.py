"""Redirects or removes the webhooks that name a Service, because a control plane has no Pods that could serve them."""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from contextlib import suppress
from pathlib import Path
from typing import Any, Literal

from pyetcd.launch.certificates import Authority
from pyetcd.launch.ports import free_port
from pyetcd.testing.kubernetes.proxy.encodings import parse_text

WebhookMode = Literal["redirect", "skip"]
_ADMISSION = ("mutatingwebhookconfigurations", "validatingwebhookconfigurations")
_DEFINITIONS = "customresourcedefinitions"


class Webhooks:
    """The address and the certificate for your webhook server, available as ``ControlPlane.webhooks``.

    Attributes:
        host: The address to listen on, which is 127.0.0.1.
        port: The port to listen on.
        certificate: The server's certificate file.
        key: The server's private key file.
        cert_dir: The directory with both files, named ``tls.crt`` and ``tls.key`` as controller-runtime expects.
    """

    def __init__(self, mode: WebhookMode | None, port: int, folder: Path) -> None:
        self._mode = mode
        self.host, self.port, self.cert_dir = "127.0.0.1", port or free_port(), folder
        authority = Authority(folder)
        self.certificate, self.key = map(Path, authority.server("tls"))
        self._ca_bundle = b64encode(Path(authority.file).read_bytes()).decode()

    def _adapt(self, plural: str, found: Any) -> bool:
        """Change the webhooks of an object or a merge patch in place. Return whether any webhook named a Service."""
        match found:
            case {"webhooks": list(hooks)} if plural in _ADMISSION:
                if self._mode == "skip":
                    found["webhooks"] = [each for each in hooks if _service(each) is None]
            case {"spec": {"conversion": {"webhook": hook}}} if plural == _DEFINITIONS and _service(hook):
                hooks = [hook]
                if self._mode == "skip":
                    found["spec"]["conversion"] = {"strategy": "None"}
            case _:
                return False
        named = [(each, service) for each in hooks if (service := _service(each)) is not None]
        if self._mode == "redirect":
            for hook, service in named:
                url = f"https://{self.host}:{self.port}/{str(service.get('path') or '').removeprefix('/')}"
                hook["clientConfig"] = {"url": url, "caBundle": self._ca_bundle}
        return bool(named)

    def _adapt_body(self, plural: str, body: bytes) -> bytes:
        if not self._mode or plural not in (*_ADMISSION, _DEFINITIONS):
            return body
        found = parse_text(body)
        with suppress(ValueError, TypeError, RecursionError):  # The API server reports what is wrong with the body.
            if self._adapt(plural, found) | (self._mode == "redirect" and self._keep_trust(found)):
                return json.dumps(found, ensure_ascii=False).encode()
        return body

    def _keep_trust(self, found: Any) -> bool:
        """Add our CA to each caBundle, which some operators replace at startup. Return whether there was a bundle."""
        match found:
            case {"clientConfig": {"caBundle": str()} as holder}:
                key = "caBundle"
            case {"op": "add" | "replace", "path": str(path), "value": str()} as holder if path.endswith("/caBundle"):
                key = "value"
            case dict() | list():
                return sum(map(self._keep_trust, found.values() if isinstance(found, dict) else found)) > 0
            case _:
                return False
        fields: Any = holder
        if (ours := b64decode(self._ca_bundle)) not in (theirs := b64decode(fields[key])):
            fields[key] = b64encode(ours + theirs).decode()
        return True


def _service(hook: object) -> dict[str, Any] | None:
    match hook:
        case {"clientConfig": {"service": dict(service)}}:
            return service
    return None
