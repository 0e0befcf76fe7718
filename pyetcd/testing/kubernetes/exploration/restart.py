"""Crashes and restarts the operators, and hides the outage of their webhooks from the test."""

from __future__ import annotations

import socket
from concurrent.futures import Future, ThreadPoolExecutor
from threading import Thread

from twisted.internet.threads import blockingCallFromThread

from pyetcd.launch.polling import poll
from pyetcd.testing.kubernetes.exploration.objects import StoredObjects
from pyetcd.testing.kubernetes.proxy.write_gate import MAX_SECONDS

_DRAIN_SECONDS = 5.0  # for the test's current requests to pass the webhook before a crash


class Restart:
    """Disconnects the operators until they have stopped, so that even a graceful shutdown cannot write."""

    def __init__(self, objects: StoredObjects) -> None:
        proxies = objects.plane._proxies
        self._objects, self._operators = objects, list(objects.plane._operators)
        self._ports, self._reactor = proxies.explored, proxies.operator.reactor
        self._writes, self._reads = proxies.test_writes, proxies.test_reads
        self._conversions = objects.conversions()
        self._webhooks: list[tuple[str, int]] = []
        self._has_failed = False

    def begin(self) -> Future[None]:
        """Start the restart in the background. Call this method on the reactor's thread."""
        self._reads.converted = self._conversions.resources
        self._writes.close(self._reactor)
        self._reads.close(self._reactor)
        for port in self._ports:
            port.freeze()  # A disconnected operator could exit while its webhook is still needed.
        done: Future[None] = Future()
        Thread(target=self._run, args=[done], name="operator restart", daemon=True).start()
        return done

    def _run(self, done: Future[None]) -> None:
        try:
            try:
                self._stop()
                self._start()
            finally:
                self._reactor.callFromThread(self._open_gates)
        except BaseException as error:  # pytest.fail() does not raise an Exception.
            done.set_exception(error)
        else:
            done.set_result(None)

    def _stop(self) -> None:
        try:
            try:
                self._drain_webhooks()
            finally:
                blockingCallFromThread(self._reactor, self._disconnect)
            for operator in self._operators:
                operator.crash()
        finally:
            for port in self._ports:
                port.is_accepting = True

    def _drain_webhooks(self) -> None:
        self._webhooks = list(filter(_is_listening, self._objects.webhook_addresses()))
        if self._webhooks:
            poll(lambda: not (self._writes.in_flight or self._reads.in_flight), _DRAIN_SECONDS, 0.01)
            self._conversions.catch_up(self._objects.revision())
        else:
            self._reactor.callFromThread(self._open_gates)

    def _disconnect(self) -> None:
        for port in self._ports:
            port.is_accepting = False
            port.disconnect_all()

    def _start(self) -> None:
        with ThreadPoolExecutor(1) as pool:  # start() may wait for its webhook by reading a converted object.
            recovery = pool.submit(self._release_reads)
            try:
                for operator in self._operators:
                    operator.start()
            except BaseException:
                self._has_failed = True
                raise
            recovery.result()

    def _release_reads(self) -> None:
        def has_recovered() -> bool:
            return all(map(_is_listening, self._webhooks)) and self._conversions.have_recovered()

        poll(lambda: self._has_failed or has_recovered(), MAX_SECONDS, 0.05)
        self._reactor.callFromThread(self._reads.open)

    def _open_gates(self) -> None:
        self._writes.open()
        self._reads.open()


def _is_listening(address: tuple[str, int]) -> bool:
    try:
        socket.create_connection(address, timeout=1).close()
    except OSError:
        return False
    return True
