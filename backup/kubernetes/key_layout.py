"""The etcd keys under which an API server stores objects. All paths are relative to its ``--etcd-prefix``."""

from __future__ import annotations

SYSTEM_NAMESPACE = b"/namespaces/kube-system"
"""Every cluster has this key, so it reveals the API server's --etcd-prefix."""
DEFINITIONS = b"/apiextensions.k8s.io/customresourcedefinitions/"
VOLUMES = b"/persistentvolumes/"
CLAIMS = b"/persistentvolumeclaims/"
NAMESPACES = b"/namespaces/"
IGNORED = (b"/events/", b"/masterleases/", b"/peerserverleases/", b"/ranges/")
"""Events and the API server's internal records are never recovered."""


def container_paths(path: bytes) -> list[bytes]:
    """Return the paths of the Namespace and the CustomResourceDefinition whose deletion also deletes an object."""
    parts, paths = path.split(b"/")[1:], []
    if len(parts) > 2 and b"." in parts[0]:
        group = parts.pop(0)
        paths.append(DEFINITIONS + parts[0] + b"." + group)
    if len(parts) > 2:
        paths.append(NAMESPACES + parts[-2])
    return paths
