"""Run ``pyetcd`` with faults in the switch. Each file in the directory $FAULTS causes one fault and is then deleted."""

import os
import sys
from pathlib import Path

from pyetcd.migrate.fencing.fence_removal import ActiveFence
from pyetcd.migrate.methods.mirror.switch import FromMember, MemberSide, ToMember
from pyetcd.migrate.methods.move.switch import MoveStream
from pyetcd.migrate.state.state_file import StateFile
from pyetcd.migrate.switch.procedure import Switch
from pyetcd.migrate.switch.sides import EtcdSide

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.leases import REVOKE
from pyetcd_entry import main

BEFORE_COMMIT = ("claim", "prepare", "protect_leases", "hold", "fence", "drain", "confirm")
STEPS = (*BEFORE_COMMIT, "commit", "open", "reverse", "route")
EXPIRING_LEASE = 99


def inject(owner, method, fault, action, *, after=False):
    original, trigger = getattr(owner, method), Path(os.environ["FAULTS"], fault)

    def wrapper(self, *args, **options):
        result = original(self, *args, **options) if after else None
        if trigger.exists():
            trigger.unlink()
            action(self)
        return result if after else original(self, *args, **options)

    setattr(owner, method, wrapper)


def fail(_):
    raise OSError("injected failure")


def fail_to_open(switch):
    Path(os.environ["FAULTS"], "member" if isinstance(switch.new, MemberSide) else "cluster").touch()


def send(path, request):
    return lambda side: side.connections[0].call(path, request, bytes)


if __name__ == "__main__":
    for step in STEPS:
        inject(Switch, step, f"kill-{step}", lambda _: os._exit(9), after=True)
    for step in BEFORE_COMMIT:
        inject(Switch, step, f"fail-{step}", fail, after=True)
    inject(StateFile, "commit_state", "fail-commit", fail)
    inject(Switch, "open", "fail-open", fail_to_open)
    inject(MemberSide, "_apply_state", "member", fail)
    inject(ActiveFence, "remove_unless_needed", "cluster", fail)
    for stream in (ToMember, FromMember, MoveStream):
        inject(stream, "reverse", "fail-reverse", fail)
    inject(EtcdSide, "ends_at", "expiry", send(REVOKE, rpc.LeaseRevokeRequest(ID=EXPIRING_LEASE)))
    inject(EtcdSide, "ends_at", "leak", send("/etcdserverpb.KV/Put", rpc.PutRequest(key=b"/leak")))
    sys.exit(main())
