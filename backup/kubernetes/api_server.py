"""Run a kube-apiserver that serves restored data and is isolated from the original cluster."""

from __future__ import annotations

import json
from collections.abc import Sequence

from pyetcd.launch.kube_apiserver import KubeAPIServer

WEBHOOKS = "MutatingAdmissionWebhook,ValidatingAdmissionWebhook"


class IsolatedAPIServer(KubeAPIServer):
    """A Kubernetes API server whose network access is limited to its own etcd server.

    The isolation is necessary because the restored data refers to webhooks, aggregated APIs and nodes that may still be
    in production use.
    """

    def __init__(self, etcd_url: str, binary: str, flags: Sequence[str]) -> None:
        super().__init__(etcd_url, [binary])
        egress = self.folder / "egress.json"
        egress.write_text(json.dumps(self._blocked_egress_config()))
        self.flags = (f"--egress-selector-config-file={egress}", f"--disable-admission-plugins={WEBHOOKS}", *flags)

    def _blocked_egress_config(self) -> dict[str, object]:
        nowhere = {"proxyProtocol": "HTTPConnect", "transport": {"uds": {"udsName": str(self.folder / "no-way-out")}}}
        return {
            "apiVersion": "apiserver.k8s.io/v1beta1",
            "kind": "EgressSelectorConfiguration",
            "egressSelections": [{"name": name, "connection": nowhere} for name in ("cluster", "controlplane")],
        }
