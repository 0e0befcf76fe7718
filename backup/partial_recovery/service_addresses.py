"""Give up only those addresses of a recovered Service that are no longer available. This module does no I/O."""

from __future__ import annotations

import re

from ..kubernetes.protobuf_objects import Object

REPLACED = "pyetcd/replaced-addresses"
"""This annotation lists the unavailable addresses, so that a later run does not take the new ones for a change."""


def release_rejected_address(service: Object, rejection: str) -> str:
    """Remove the address that the API server's error message names. Return a note for the user, or ""."""
    spec = service["spec"]
    if re.search("health ?check ?nodeport", rejection, re.IGNORECASE):
        what, old = "health check node port", spec.pop("healthCheckNodePort", None)
    elif match := re.search(r"spec\.ports\[(\d+)\]\.nodePort", rejection):
        what, old = "node port", spec["ports"][int(match[1])].get("nodePort")
        for port in spec["ports"]:  # TCP and UDP can share a number.
            if port.get("nodePort") == old:
                port.pop("nodePort", None)
    elif "spec.clusterIP" in rejection and spec.get("clusterIP") != "None":
        addresses = spec.pop("clusterIPs", [])
        is_secondary = len(addresses) > 1 and f"allocate IP {addresses[1]}" in rejection
        what, old = "cluster IP", addresses[1] if is_secondary else spec.pop("clusterIP", None)
    else:
        return ""
    if not old:
        return ""
    service["metadata"].setdefault("annotations", {})[REPLACED] = " ".join([*_replaced(service), str(old)])
    return f"the Service has a new {what}, because {old} is unavailable"


def keep_assigned_addresses(spec: Object, current: Object) -> None:
    """Copy to an archived ``spec`` the addresses of the existing Service that cannot be changed back."""
    for name in ("clusterIP", "clusterIPs", "healthCheckNodePort"):
        if all(each.get(name) not in (None, "None", ["None"]) for each in (spec, current["spec"])):
            spec[name] = current["spec"][name]
    assigned = {port.get("name"): port.get("nodePort") for port in current["spec"].get("ports", ())}
    for port in spec.get("ports", ()):
        if str(port.get("nodePort")) in _replaced(current):
            port["nodePort"] = assigned.get(port.get("name"))


def _replaced(service: Object) -> list[str]:
    return str(service["metadata"].get("annotations", {}).get(REPLACED, "")).split()
