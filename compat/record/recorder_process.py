"""The recorder process, which writes a recording of the client traffic and of the cluster's changes.

The recording proxy starts this process. The recorder reads a pickled Settings object from standard input, followed by a
copy of the traffic. The recorder prints one line of JSON to standard output when the recording starts, and another line
when the recording ends.
"""

from __future__ import annotations

import json
import os
import pickle
import select
import signal
import sys
from contextlib import suppress
from time import monotonic

import grpc
from pyetcd.command_line.termination import keep_interrupts
from pyetcd.errors import sentence
from pyetcd.remote_cluster.client import ClusterClient, error_message
from pyetcd.remote_cluster.errors import ClusterError
from pyetcd.traffic_recording.records import RecordingError
from pyetcd.traffic_recording.writer import RecordingWriter

from .console_output import Warnings
from .decoding.connections import Decoder
from .record_cluster_state import ClusterStateRecorder
from .settings import Settings

FLUSH_SECONDS = 0.25
READ_BYTES = 1 << 18
TRAFFIC = 0  # standard input


@keep_interrupts()
def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    signal.signal(signal.SIGTTOU, signal.SIG_IGN)  # This process writes to the terminal from a background group.
    if sys.platform == "linux":
        with suppress(OSError):  # This process keeps its CPU share but never preempts the proxy.
            os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))
    warnings = Warnings()
    try:
        writer, observer = _start(pickle.load(sys.stdin.buffer), warnings)
    except (RecordingError, ClusterError, OSError) as problem:
        _report(error=sentence(problem))
    except grpc.RpcError as problem:
        _report(error=f"cannot read the cluster: {error_message(problem)}")
    except (KeyboardInterrupt, EOFError):
        _report(error="interrupted before the recording started")
    else:
        _report()
        decoder = Decoder(writer.calls, warnings)
        reason, complete = _decode(decoder, writer, observer)
        os.dup2(os.open(os.devnull, os.O_RDONLY), TRAFFIC)  # The broken pipe tells the proxy to stop copying.
        decoder.close()
        writer.calls.flush()
        if missing := observer.finish(decoder.sink.revision):
            reason, complete = missing, False
        writer.close(reason, complete=complete)
        undecoded = decoder.sink.undecoded_count
        _report(complete=not writer.has_failed, reason=writer.end_reason, undecoded=undecoded, size=writer.size)


def _start(settings: Settings, warnings: Warnings) -> tuple[RecordingWriter, ClusterStateRecorder]:
    source = ClusterClient(settings.members, settings.access)
    writer = RecordingWriter(settings.directory, key=settings.key, max_bytes=settings.max_bytes)
    try:
        observer = ClusterStateRecorder(source, writer, warnings)
        _ignore_signals()
    except BaseException:
        writer.close("the recording could not start", complete=False)
        raise
    return writer, observer


def _decode(decoder: Decoder, writer: RecordingWriter, observer: ClusterStateRecorder) -> tuple[str, bool]:
    """Decode the traffic until the recording ends, and return ``(reason, is_complete)``.

    ``reason`` says why the recording ended. ``is_complete`` is False if the proxy failed or changes were missed. A
    failure to write the recording is reported separately, in ``writer.has_failed``.
    """
    readable, flushed = select.poll(), monotonic()
    readable.register(TRAFFIC, select.POLLIN)
    while not (decoder.end_status or writer.end_reason or observer.gap_reason):
        if readable.poll(FLUSH_SECONDS * 1000):
            if not (data := os.read(TRAFFIC, READ_BYTES)):
                return "the proxy was killed", False
            decoder.feed(data)
        if monotonic() - flushed >= FLUSH_SECONDS:
            observer.flush()
            writer.calls.flush()
            flushed = monotonic()
    return (observer.gap_reason, False) if observer.gap_reason else decoder.end_status or (writer.end_reason, True)


def _ignore_signals() -> None:
    """Make the recorder process ignore SIGTERM, SIGINT and SIGHUP.

    The recorder is a child of the proxy process, which forwards the clients' traffic. A service manager may send these
    signals to both processes, but only the proxy should decide when the recording ends.
    """
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)


def _report(**content: object) -> None:
    _ignore_signals()
    with suppress(OSError):  # The proxy may have been killed.
        os.write(sys.stdout.fileno(), json.dumps(content).encode() + b"\n")


if __name__ == "__main__":
    main()
    os._exit(0)  # The files are closed, and threads that wait for an unreachable member must not delay the exit.
