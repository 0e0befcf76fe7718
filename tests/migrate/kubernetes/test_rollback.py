"""A real API server keeps running while its store is rolled back to a cluster with other revision numbers."""

from __future__ import annotations

from contextlib import ExitStack, closing

import pytest
from pyetcd.compat.kubernetes.api_client import Api
from pyetcd.compat.kubernetes.write_checks import config_map, config_maps_path, revision

from pyetcd.launch.kube_apiserver import KubeAPIServer
from tests.backup.programs import from_conda
from tests.migrate.kubernetes.environment import PROGRESS
from tests.migrate.migration_process import Mirror, run_subcommand, upstream_server
from tests.migrate.proxy import Proxy
from tests.migrate.workload import Client, until

PATH = config_maps_path("default")
WATCH_SECONDS = 120


def versions(listing):
    return {item["metadata"]["name"]: revision(item) for item in listing.get("items", [])}


def create(api, name):
    assert until(lambda: api.call("POST", PATH, config_map(name))[0] in (201, 409))


def resume_watch(api, listing, last):
    """Return the names that a watch from the listing reports up to ``last``, or None if the client must relist."""
    names, expired = [], False

    def attempt():
        nonlocal expired
        names.clear()
        with closing(api.watch(PATH, WATCH_SECONDS, resourceVersion=str(revision(listing)))) as events:
            for event in events:
                if event.get("type") in (None, "ERROR"):
                    expired = event.get("object", event).get("code") == 410
                    return expired
                if event["type"] != "BOOKMARK":
                    names.append(event["object"]["metadata"]["name"])
                if last in names:
                    return True
        return False

    assert until(attempt), f"the watch reported only {names}"
    return None if expired else names


def list_consistently(api):
    """List the objects. The API server may reject requests while it refills its watch cache."""
    responses = []
    assert until(lambda: responses.append(api.call("GET", PATH)) or responses[-1][0] == 200), responses[-1]
    return responses[-1][1]


@pytest.mark.all
def test_api_server_lists_and_watches_correctly_after_a_rollback_out_of_lockstep(tmp_path):
    program = [str(from_conda("kube-apiserver"))]
    with ExitStack() as stack:
        source = stack.enter_context(upstream_server(tmp_path / "source", PROGRESS))
        mirror = stack.enter_context(Mirror([source.endpoint], tmp_path / "mirror", "--forward-writes", PROGRESS))
        address = stack.enter_context(closing(Proxy(mirror.endpoint)))
        server = stack.enter_context(KubeAPIServer(f"http://{address.endpoint}", program, tmp_path / "kubernetes"))
        api = Api(server)
        stack.callback(api.disconnect)
        create(api, "before-cutover")
        run_subcommand("verify", mirror.data_dir)
        run_subcommand("cutover", mirror.data_dir, "--fence=none")

        with Client(source.endpoint) as old, Client(mirror.endpoint) as new:
            old.put(b"/foreign", b"1")
            create(api, "after-cutover")
            assert until(lambda: not mirror.status()["reverse"]["lockstep"])
            # The old cluster receives this backlog in a few transactions, so its revision stays far behind.
            source.kill()
            for n in range(500):
                new.put(b"/backlog", b"%d" % n)
            create(api, "during-outage")
            source.start()
            assert until(lambda: mirror.status()["reverse"]["position"] >= new.revision())
        listing = list_consistently(api)
        outdated = listing["items"][0]
        object_path = f"{PATH}/{outdated['metadata']['name']}"
        assert api.call("PUT", object_path, {**outdated, "data": {"changed": "once"}})[0] == 200
        listing = list_consistently(api)
        assert until(lambda: not run_subcommand("rollback", mirror.data_dir, "--dry-run")["obstacles"])
        assert run_subcommand("rollback", mirror.data_dir)["lockstep"] is False

        for name, store in (("through-mirror", mirror), ("in-old-cluster", source)):
            if store is source:
                address.lead(source.endpoint)
            create(api, name)
            before, listing = listing, list_consistently(api)
            assert versions(listing).keys() == {*versions(before), name}
            assert versions(listing)[name] > revision(before)
            assert resume_watch(api, before, name) in (None, [name])

        assert until(lambda: versions(api.call("GET", PATH, resourceVersion="0")[1]) == versions(listing))
        create(api, "watched")
        assert resume_watch(api, listing, "watched") == ["watched"]
        assert api.call("PUT", object_path, {**outdated, "data": {"changed": "twice"}})[0] == 409
        assert api.call("PUT", object_path, {**api.get(object_path), "data": {"changed": "twice"}})[0] == 200
