"""The table of methods, sources, directions and faults at each step of a switch. No command is ever retried."""

from contextlib import ExitStack
from itertools import product

import pytest
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.runner.control_socket import RequestInterrupted
from pyetcd.migrate.state.states import State

from pyetcd.cli.migrate.command import main
from tests.migrate.methods.mirror.test_kine import create
from tests.migrate.switch.faulty_main import BEFORE_COMMIT, EXPIRING_LEASE, STEPS
from tests.migrate.switch.scene import Scene
from tests.migrate.workload import Client
from tests.servers import Server, command_under_test
from tests.variants import once_each

pytestmark = pytest.mark.all
METHODS = ("mirror", "move")
SWITCHES = (("etcd", "cutover"), ("etcd", "rollback"), ("kine", "cutover"))
TABLE = once_each(
    (
        (method, kind, direction, step, fault)
        for method, (kind, direction), step, fault in product(METHODS, SWITCHES, STEPS, ("fail", "kill"))
        if (kind, step) != ("kine", "reverse")
    ),
    scenario=lambda method, kind, direction, step, fault: (direction, step, fault),
)


@pytest.fixture(scope="module")
def ready_for(tmp_path_factory):
    """Return a function that provides a running migration. Consecutive cells share it until it is complete."""
    current = {}

    def provide(method, kind, direction):
        scene = current.get((method, kind))
        if scene is None or scene.state is State.DONE:
            stack.close()
            current.clear()
            scene = stack.enter_context(Scene(tmp_path_factory.mktemp("steps"), method, kind, has_faults=True))
            current[method, kind] = scene.start()
        if (scene.primary is scene.source) != (direction == "cutover"):
            scene.switch("rollback" if direction == "cutover" else "cutover", **scene.commands)
        assert scene.write(scene.primary)
        return scene

    with ExitStack() as stack:
        yield provide


@pytest.mark.parametrize(("method", "kind", "direction", "step", "fault"), TABLE)
def test_fault_at_any_step_leaves_the_clients_on_one_complete_primary(ready_for, method, kind, direction, step, fault):
    scene = ready_for(method, kind, direction)
    old, new = (scene.source, scene.target) if direction == "cutover" else (scene.target, scene.source)
    is_undone = step in BEFORE_COMMIT or (step, fault) == ("commit", "fail")
    trigger, error = scene.folder / f"{fault}-{step}", None
    trigger.touch()
    try:
        scene.switch(direction, **scene.commands)
    except MigrateError as raised:
        error = raised
    if fault == "kill":
        assert isinstance(error, RequestInterrupted) and scene.process.process.wait(60) == 9
        recover(scene)
    elif is_undone:
        assert "was undone" in str(error) and "injected failure" in str(error) and scene.is_routed
    elif step == "route":
        assert "was committed" in str(error) and "--route-command failed" in str(error)
        assert main(["status", f"--data-dir={scene.data_dir}"]) == 1
        trigger.unlink()
    elif step == "open":  # The first cutover of a move finds the target open already.
        assert "No cluster accepts writes" in str(error) if error else scene.write(new)
    else:
        assert error is None
    assert not trigger.exists()
    scene.assert_primary_is(old if is_undone else new)


def recover(scene):
    scene.process.kill()
    if scene.state is not State.DONE:
        scene.process.start()
        return
    assert main(["status", f"--data-dir={scene.data_dir}"]) == 0
    if scene.process is scene.target:
        scene.target.command = command_under_test()
        Server.start(scene.target)


@pytest.mark.parametrize(("method", "direction"), [("mirror", "cutover"), ("move", "cutover"), ("move", "rollback")])
def test_expiry_after_the_drain_is_replicated_but_a_put_undoes_the_switch(ready_for, method, direction):
    scene = ready_for(method, "etcd", direction)
    old = Client(scene.primary.endpoint)
    old.put(b"/expires", b"", old.grant(3600, EXPIRING_LEASE))
    (scene.folder / "leak").touch()
    with pytest.raises(MigrateError, match=r"undone .* while writes should have been blocked"):
        scene.switch(direction, **scene.commands)
    (scene.folder / "expiry").touch()
    assert scene.switch(direction, **scene.commands).get("lockstep", True)
    keys = {kv.key for kv in Client(scene.primary.endpoint).get_all().kvs}
    assert b"/leak" in keys and b"/expires" not in keys


@pytest.mark.parametrize(("method", "kind"), once_each(product(METHODS, ("etcd", "kine")), lambda _, kind: kind))
def test_switch_succeeds_at_the_first_attempt_while_keys_expire(tmp_path, method, kind):
    with Scene(tmp_path, method, kind) as scene:
        scene.start()
        for direction in ("cutover", "rollback") if kind == "etcd" else ("cutover",):
            old = scene.primary
            client = Client(old.endpoint)
            for number in range(60):
                if kind == "kine":
                    create(old.endpoint, b"/registry/events/%d" % number, lease=1 + number % 3)
                else:
                    client.put_expiring(b"/events/%d" % number, b"", 1 + number % 3)
            scene.switch(direction, **{**scene.commands, "hold_command": "sleep 1"})
            assert scene.primary is not old and scene.is_routed
