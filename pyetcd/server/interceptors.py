"""Defines the order of the gRPC interceptors, which see a request before its service does."""

from __future__ import annotations

from enum import IntEnum, auto


class Layer(IntEnum):
    """The position of a gRPC interceptor in the interceptor chain. A request passes through the layers in this order.

    Pass a Layer to ``ServiceRouter.intercept`` to install an interceptor. The comment on each layer names the module
    that installs the layer's interceptor. A single node normally has only one interceptor, in the ``OBSERVERS`` layer,
    which times and logs requests.
    """

    LEARNER = auto()  # a learner rejects nearly all requests (server.py)
    FAULTS = auto()  # a test injects a fault into the request (testing/faults/interceptor.py)
    TOKENS = auto()  # the token may be known only to another member (server.py)
    ACCESS_LOG = auto()  # the caller is known from this point (traffic_capture/access_log.py)
    RECORDING = auto()  # the request and its response are recorded (traffic_capture/recorder.py)
    MIRROR = auto()  # another cluster may be the primary (mirror/member.py)
    OBSERVERS = auto()  # the request is timed, logged and traced from this point (grpc_services.py)
    RENEWALS = auto()  # a test records which leases a stream renews (testing/faults/keepalive_streams.py)
