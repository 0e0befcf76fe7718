"""Maintenance.Downgrade: validates, enables or cancels a downgrade of the cluster by one minor release.

The rules are in docs/protocol/maintenance.md#downgrade. Enabling a downgrade only records that the downgrade was
requested. member/version_monitor.py then lowers the cluster version.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from pyetcd.api.rpc.authorization import Guard
from pyetcd.api.rpc.decode_requests import decode
from pyetcd.api.rpc.errors import check_or_fail, fail
from pyetcd.base.cluster_version import ClusterVersion, parse_stored, parse_target
from pyetcd.errors import (
    ClusterVersionUnavailable,
    DowngradeInProcess,
    EtcdError,
    InvalidDowngradeTargetVersion,
    UnknownMethod,
)
from pyetcd.member.member import Member
from pyetcd.member.proposal import Result
from pyetcd.pb import membership_pb2 as membership
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply.result import ApplyResult
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Kind, Method

VALIDATE: Final = 0
ENABLE: Final = 1
CANCEL: Final = 2


class DowngradeService:
    """The Downgrade RPC, which validates, enables or cancels a cluster downgrade.

    Each response contains the current cluster version.
    """

    def __init__(self, member: Member, guard: Guard | None = None) -> None:
        self.member = member
        self.guard = guard or Guard(member)
        self.membership = member.membership

    def methods(self) -> list[Method]:
        """Return the service's RPCs."""
        return [Method(b"/etcdserverpb.Maintenance/Downgrade", Kind.UNARY, self.downgrade)]

    def downgrade(self, call: Call, body: bytes) -> None:
        r = decode(call, rpc.DowngradeRequest, body)
        if r is not None and self.guard.require_root(call):
            check_or_fail(call, self._start, call, r)

    def _start(self, call: Call, r: rpc.DowngradeRequest) -> None:
        if r.action == CANCEL:
            self.member.linearizable(partial(self._cancel, call), call)
            return
        if r.action not in (VALIDATE, ENABLE):
            raise UnknownMethod
        target = parse_target(r.version)
        if not self.membership.version:
            raise ClusterVersionUnavailable
        act = self._enable if r.action == ENABLE else self._validated
        self.member.linearizable(partial(self._validate, call, target, act), call)

    def _validate(
        self, call: Call, target: ClusterVersion, act: Callable[[Call, ClusterVersion], None], error: EtcdError | None
    ) -> None:
        if error is None and target != parse_stored(self.membership.version).downgrade_target:
            error = InvalidDowngradeTargetVersion()
        if error is None and self.membership.downgrade.enabled:
            error = DowngradeInProcess()
        if error is None:
            act(call, target)
        else:
            fail(call, error)

    def _validated(self, call: Call, target: ClusterVersion) -> None:
        self._respond(call)

    def _enable(self, call: Call, target: ClusterVersion) -> None:
        self._set(call, membership.DowngradeInfoSetRequest(enabled=True, ver=str(target)), partial(self._enabled, call))

    def _enabled(self, call: Call, result: Result) -> None:
        if isinstance(result, ApplyResult):
            self._respond(call)
        else:
            fail(call, result)

    def _cancel(self, call: Call, error: EtcdError | None) -> None:
        """Cancel the downgrade, and always respond with success.

        etcd ignores all errors of this request, including the error that no downgrade is in progress.
        """
        if error is None and self.membership.downgrade.enabled:
            self._set(call, membership.DowngradeInfoSetRequest(), partial(self._respond, call))
        else:
            self._respond(call)

    def _set(self, call: Call, request: membership.DowngradeInfoSetRequest, done: Callable[[Result], object]) -> None:
        self.member.propose("downgrade_info_set", request.SerializeToString(), request, done, None, call)

    def _respond(self, call: Call, _result: Result | None = None) -> None:
        version = parse_stored(self.membership.version).short
        response = rpc.DowngradeResponse(version=version)
        call.reply(self.member.header(self.member.store.revision) + response.SerializeToString())
