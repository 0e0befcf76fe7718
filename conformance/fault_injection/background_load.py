"""Generate background load by writing to keys that no client reads.

``flood`` sends a batch of writes from the calling process. ``BackgroundLoad`` starts a separate process that writes
continuously.

usage: python -m pyetcd.conformance.fault_injection.background_load HOST:PORT puts|transactions
"""

from __future__ import annotations

import signal
import subprocess
import sys
import time
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from itertools import count, takewhile

import grpc
from pyetcd.launch.python_subprocess import python_module
from pyetcd.launch.temporary_process import start_process
from pyetcd.pb import rpc_pb2

from ..wire.client import connect

KEYS, VALUE, MAX_IN_FLIGHT = 500, bytes(100), 100
CALL_SECONDS, RETRY_SECONDS = 10.0, 0.1
LOAD_SECONDS = 25.0  # far below the time a member may be unresponsive, so that a slow member can catch up
ALL_KEYS_EXIST = rpc_pb2.Compare(key=b"full-load/", range_end=b"full-load0", target="MOD", result="GREATER")
"""A slow comparison, which makes a crash likely to occur while an entry is partially applied."""


class BackgroundLoad:
    """A process that keeps the cluster busy with continuous writes. It exits on ``close`` or after LOAD_SECONDS."""

    def __init__(self, address: str, *, transactions: bool) -> None:
        self._command = [*python_module(__name__), address, "transactions" if transactions else "puts"]
        self._process = self._start()

    def _start(self) -> subprocess.Popen[bytes]:
        quiet = subprocess.DEVNULL
        process = start_process(self._command, stdin=quiet, stdout=subprocess.PIPE, stderr=quiet)
        assert process.stdout is not None
        with process.stdout as output:
            output.read(1)  # waits until the process has started
        return process

    def restart_if_exited(self) -> None:
        if self._process.poll() is not None:
            self._process = self._start()

    @contextmanager
    def paused(self) -> Iterator[None]:
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def close(self) -> None:
        self._process.kill()
        self._process.wait()


def flood(channel: grpc.Channel, numbers: Iterable[int], *, transactions: bool = False) -> None:
    """Send one write request for each number in ``numbers``, with many requests in flight at a time.

    If ``transactions`` is true, every third request is a transaction. Raises grpc.RpcError at the first failure.
    """
    calls: deque[grpc.Future] = deque()
    for number in numbers:
        calls.append(_begin_write(channel, number, transactions and number % 3 == 2))
        if len(calls) >= MAX_IN_FLIGHT:
            calls.popleft().result()
    for call in calls:
        call.result()


def _begin_write(channel: grpc.Channel, number: int, transaction: bool) -> grpc.Future:
    put = rpc_pb2.PutRequest(key=b"full-load/%d" % (number % KEYS), value=VALUE)
    request = rpc_pb2.TxnRequest(compare=[ALL_KEYS_EXIST], success=[{"request_put": put}]) if transaction else put
    call = channel.unary_unary("/etcdserverpb.KV/" + ("Txn" if transaction else "Put"))
    return call.future(request.SerializeToString(), timeout=CALL_SECONDS)


def _main(address: str, calls: str) -> None:
    end, channel, numbers = time.monotonic() + LOAD_SECONDS, connect(address), count()
    print(flush=True)
    while time.monotonic() < end:
        try:
            flood(channel, takewhile(lambda _: time.monotonic() < end, numbers), transactions=calls == "transactions")
        except grpc.RpcError:
            time.sleep(RETRY_SECONDS)


if __name__ == "__main__":
    _main(*sys.argv[1:])
