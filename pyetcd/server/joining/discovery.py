"""Finds the initial cluster through a discovery service or DNS (docs/protocol/membership.md#discovery)."""

from __future__ import annotations

from pyetcd.errors import ConfigError
from pyetcd.go_compat.quote import quote
from pyetcd.operations.config.config import Config
from pyetcd.operations.config.initial_cluster import bootstrap_ids, format_initial_cluster, parse_initial_cluster
from pyetcd.operations.logs.logger import Logger


def with_discovered_cluster(config: Config, log: Logger) -> Config:
    """Return a copy of ``config`` in which --initial-cluster lists the members that discovery has found.

    This call blocks until all members are known. If discovery is not configured, return ``config`` unchanged. If
    discovery fails, raise ConfigError with the same message as etcd.
    """
    if config.discovery_endpoints:
        return _from_service(config, log)
    return _from_dns(config, log) if config.discovery_srv else config


def _from_service(config: Config, log: Logger) -> Config:
    from pyetcd.server.joining.discovery_service import DiscoveryService  # imports a gRPC client

    if config.initial_cluster_state == "existing":
        raise ConfigError("discovery URL should not be set when joining existing initial cluster")
    own = {config.name: config.initial_advertise_peer_urls}
    own_id = bootstrap_ids(own, config.discovery_token)[0][config.name]
    log.info("Bootstrapping cluster using v3 discovery.")
    with DiscoveryService(config, log) as service:
        cluster = service.join(own_id, format_initial_cluster(own))
    return config._replace(initial_cluster=cluster, initial_cluster_token=config.discovery_token)


def _from_dns(config: Config, log: Logger) -> Config:
    from pyetcd.server.joining.srv_records import find_members

    nodes, problem = find_members(config, log)
    if problem:
        log.warn("failed to resolve during SRV discovery", error=problem)
    if not nodes:
        raise ConfigError(f"error setting up initial cluster: {problem}")
    for node in nodes:
        log.info("got bootstrap from DNS for etcd-server", node=node)
    cluster = ",".join(nodes)
    if config.name not in parse_initial_cluster(cluster):
        problem = f"cannot find local etcd member {quote(config.name)} in SRV records"
        raise ConfigError(f"error setting up initial cluster: {problem}")
    return config._replace(initial_cluster=cluster)
