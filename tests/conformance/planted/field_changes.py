"""Change one field of one kind of response at a time, and check that ``run --kubernetes`` fails.

The table has every field of the responses that etcd gives to the Kubernetes cases. Each change is made once in those
cases, and once in the stress test, where it affects only responses that overlap another client's request.
"""

import io
import tempfile
import threading
import tomllib
from contextlib import ExitStack, redirect_stderr
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

from pyetcd.conformance.case_format.allowed_differences import SOURCE
from pyetcd.conformance.case_format.case_files import CASES
from pyetcd.conformance.stress import as_case

from pyetcd.pb.field_descriptors import is_repeated
from tests.conformance.planted.bugs import returns
from tests.conformance.planted.checkers import conformance
from tests.conformance.planted.response_kinds import RPCS, kind_of
from tests.conformance.tampering_proxy import Bug

RECORDED = sorted(
    (path.stem for path in (CASES / "kubernetes").glob("*.txt") if "restart" not in path.stem), reverse=True
)
GENERATED = ["generated/kubernetes_storage_1", "generated/kubernetes_upsert_1"]
SHORT_SECONDS = 0.15


class Change(NamedTuple):
    kind: str
    path: str
    how: str
    is_concurrent: bool
    cases: tuple[str, ...]  # the cases in which the field occurs

    def __str__(self):
        return f"{self.kind} {self.path} {self.how}{' under concurrency' * self.is_concurrent}"

    @property
    def is_listed(self):
        names = f"{self.kind} {self.path}", f"{self.kind} {self.path} {self.how}"
        return any(fnmatchcase(name, pattern) for name in names for pattern in _exceptions(self.is_concurrent))


@cache
def _exceptions(is_concurrent):
    entries = tomllib.loads(SOURCE.read_text())["not_judged"]
    return [p for each in entries if is_concurrent or not each.get("concurrent") for p in each.get("fields", ())]


def possible_changes(message, prefix=""):
    """Yield the path of each field with the ways to change it. In a list, only the first item is changed."""
    for field in message.DESCRIPTOR.fields:
        path, value = prefix + field.name, getattr(message, field.name)
        if field.containing_oneof and not message.HasField(field.name):
            continue
        if is_repeated(field):
            yield from ((path, how) for how in (("drop", "repeat") if value else ("add",)))
            yield from possible_changes(value[0], f"{path}.") if value and field.message_type else ()
        elif field.message_type:
            yield path, "clear" if message.HasField(field.name) else "add"
            yield from possible_changes(value, f"{path}.") if message.HasField(field.name) else ()
        elif isinstance(value, bool) or field.enum_type:
            yield path, "flip"
        elif isinstance(value, int):
            yield from ((path, how) for how in ("+1", "-1")[: 1 + bool(value)])
        else:
            yield from ((path, how) for how in ("append", "clear")[: 1 + bool(value)])


def apply_change(message, path, how):
    *parents, name = path.split(".")
    for parent in parents:
        message = getattr(message, parent)
        message = message if hasattr(message, "ListFields") else message[0]
    value = getattr(message, name)
    if how == "clear":
        message.ClearField(name)
    elif how == "drop":
        del value[0]
    elif how == "repeat":
        value.append(value[0])
    elif how == "add":
        (value if hasattr(value, "ListFields") else value.add()).SetInParent()
    elif how == "append":
        setattr(message, name, value + (b"x" if isinstance(value, bytes) else "x"))
    else:
        setattr(message, name, type(value)(not value) if how == "flip" else value + int(how))


class Relay:
    """Makes ``change``, if any, and counts it in ``hits``. ``seen`` collects all possible changes."""

    def __init__(self, change=None):
        self.change, self._lock, self._running = change, threading.Lock(), 0
        self.seen, self.hits, self.attempts = {}, 0, 0

    def bugs(self):
        no_leases = returns("Lease.LeaseLeases", "leases")  # The cleanup cannot revoke a lease whose ID was changed.
        return [no_leases, *map(self._bug, RPCS)]

    def _bug(self, rpc):
        is_unary = rpc in ("KV.Range", "KV.Txn", "Lease.LeaseGrant")

        def count(step):
            with self._lock:
                self._running += step * is_unary
                return self._running

        def on_response(response, state):
            overlaps, kind, change = count(-1) > 0, kind_of(rpc, response, state), self.change
            if kind and not change:
                self.seen.update({(kind, *each): None for each in possible_changes(response)})
            elif change and kind == change.kind and (overlaps or not change.is_concurrent):
                self._apply(response)

        return Bug(rpc, lambda _: count(1), on_response)

    def _apply(self, response):
        if self.change[1:3] in possible_changes(response):
            with self._lock:
                self.attempts += 1
                apply_change(response, *self.change[1:3])
                self.hits += 1


def run_case(relay, name, is_short=False):
    """Return the exit status and the output of one case behind the relay. ``is_short`` reduces the stress test."""
    with tempfile.TemporaryDirectory() as folder, redirect_stderr(io.StringIO()) as output, ExitStack() as stack:
        settings = {"run_and_record_commands.CASES": Path(folder), "generated.runner.SHRINK_SECONDS": 0}
        if name in RECORDED:
            Path(folder, f"{name}.txt").write_text((CASES / "kubernetes" / f"{name}.txt").read_text())
        if is_short:
            settings |= {"stress.as_case.SECONDS": SHORT_SECONDS, "stress.stalled_reader.WATCHERS": 1}
        for setting, value in settings.items():
            stack.enter_context(patch(f"pyetcd.conformance.{setting}", value))
        status = conformance(relay.bugs(), "run", "--kubernetes", f"--only={name}")
    assert relay.hits == relay.attempts, "the relay could not make its change"
    return status, output.getvalue()


def table(names=(*RECORDED, *GENERATED)):
    """Run the cases without a change, and return all changes that their responses allow."""
    cases = {}
    for name in names:
        status, output = run_case(relay := Relay(), name)
        assert status == 0, output
        for each in relay.seen:
            cases.setdefault(each, []).append(name)
    return [Change(*each, mode, tuple(cases[each])) for mode in (False, True) for each in sorted(cases)]


def try_change(change):
    """Return "" if the change fails the run, or else what happened. A longer test runs only if a shorter one passes."""
    tests, hits = [(as_case.NAME, True), (as_case.NAME, False)], 0
    for test in tests if change.is_concurrent else [(name,) for name in change.cases]:
        status, output = run_case(relay := Relay(change), *test)
        hits += relay.hits
        if status:
            return (
                "" if status == 1 and relay.hits else f"exit status {status} with {relay.hits} changes: {output[-400:]}"
            )
    return f"passed with {hits} changed responses"
