"""Delays the test's reads that need the conversion webhook of a crashed operator."""

from __future__ import annotations

from collections.abc import Collection

from pyetcd.testing.kubernetes.proxy.connection import Exchange
from pyetcd.testing.kubernetes.proxy.request import Request
from pyetcd.testing.kubernetes.proxy.write_gate import WriteGate


class ConversionGate(WriteGate):
    """Treats such reads like writes. Other reads pass, because the function that restarts the operator may send them.

    Attributes:
        converted: The paths of the resources that need a conversion, such as ``/apis/example.org/v2/widgets``.
    """

    converted: Collection[str] = ()

    def admit_read(self, request: Request) -> Exchange:
        resource = "/".join([*request.path.split("/")[:4], request.plural])
        may_be_custom = "." in request.group
        return self.admit() if may_be_custom and (self._is_open.is_set() or resource in self.converted) else Exchange()
