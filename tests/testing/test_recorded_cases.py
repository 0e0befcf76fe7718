"""The embedded server returns the responses that were recorded from upstream etcd."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import pytest
from pyetcd.conformance.case_format.case import Case, Step
from pyetcd.conformance.case_format.case_files import CASES, load_all
from pyetcd.conformance.case_format.id_mapping import IdMapping
from pyetcd.conformance.execution.runner import CaseResult, run_case
from pyetcd.conformance.wire.client import Credentials

from pyetcd.launch.etcd_process import LOCALHOST
from pyetcd.testing import Etcd

AT_ONCE = 8  # the cases spend most of their time waiting


class EmbeddedSession:
    """An embedded server that implements the conformance suite's ``Session`` protocol."""

    credentials: Credentials | None = None

    def __init__(self, case: Case) -> None:
        self._etcd = Etcd(flags=[*LOCALHOST.flags(), *case.flags]).start()
        self.mapping = IdMapping()
        self.address = self._etcd.endpoint

    def address_of(self, client: str) -> str:
        return self.address

    def before_step(self, step: Step, client: str) -> None: ...

    def restart(self) -> None:
        self._etcd.restart()

    def run_member_step(self, step: Step) -> None:
        raise AssertionError("an embedded single-node server cannot run a step that changes cluster members")

    def had_unexpected_election(self) -> bool:
        return False

    def close(self) -> None:
        self._etcd.close()


class Embedded:
    """A conformance suite ``Target`` that starts a new in-memory server for every case."""

    name = "pyetcd.testing"
    managed = True

    def session(self, case: Case) -> EmbeddedSession:
        return EmbeddedSession(case)


@pytest.mark.all
def test_embedded_server_passes_all_conformance_cases_that_need_only_one_member() -> None:
    """Multi-node cases kill members and therefore need processes. tests/conformance runs those cases."""
    cases = [case for case in load_all(CASES, []) if case.members == 1]
    with ThreadPoolExecutor(AT_ONCE) as pool:
        results = list(pool.map(lambda case: run_case(case, Embedded()), cases))
    assert [result.case.name for result in results if result.skip_reason] == []
    assert {result.case.name: result.error or differences(result) for result in results if not result.same} == {}


def differences(result: CaseResult) -> list[str]:
    return [
        f"line {played.step.line} {difference.path}: recorded {difference.recorded}, actual {difference.actual}"
        for played in result.compared_steps
        if played.comparison is not None
        for difference in played.comparison.differences
    ]
