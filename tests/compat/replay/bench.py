"""Measure the CPU time that the replay itself uses for each put, including planning and excluding the server."""

import argparse
import tempfile
import time
from contextlib import closing
from pathlib import Path

from pyetcd.compat.replay.command import replay
from pyetcd.compat.replay.server_under_test.calls import ReplayConnection
from pyetcd.compat.traffic_analysis.open_recording import scratch_database

from pyetcd.launch.etcd_process import PYETCD
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.traffic_recording.reader import Recording
from tests.compat.record.recording_proxy import RecordingProxy
from tests.servers import UPSTREAM_ETCD, Server

BATCH = 100


def record(folder, puts, watches):
    with (
        Server(UPSTREAM_ETCD, folder / "source", ["--unsafe-no-fsync"]) as source,
        RecordingProxy(folder, [source.endpoint]) as proxy,
        closing(ReplayConnection(proxy.endpoint)) as connection,
    ):
        for number in range(watches):
            call = connection.start("/etcdserverpb.Watch/Watch", "")
            call.send(rpc.WatchRequest(create_request={"key": b"idle/%d" % number}).SerializeToString())
            assert call.next(60)
        for start in range(0, puts, BATCH):
            calls = [connection.start("/etcdserverpb.KV/Put", "") for _ in range(min(BATCH, puts - start))]
            for number, call in enumerate(calls, start):
                call.send(rpc.PutRequest(key=b"%d" % number, value=bytes(256)).SerializeToString(), is_last=True)
            assert all(call.next(60) and not call.next(60) for call in calls)
        assert proxy.stop() == 0
    return Recording(proxy.directory)


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.compat.replay.bench", description=__doc__)
    parser.add_argument("--puts", type=int, default=20_000, help="Number of puts (default: %(default)s).")
    parser.add_argument("--watches", type=int, default=0, help="Number of idle watch streams (default: 0).")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        recording = record(Path(folder), arguments.puts, arguments.watches)
        for command in (UPSTREAM_ETCD, PYETCD):
            with closing(scratch_database()) as database:
                began = time.process_time()
                report = replay(recording, database, command, False)
                micros = (time.process_time() - began) / arguments.puts * 1e6
            print(f"{report.name}: {micros:.0f} µs per put. {report.verdict()}")


if __name__ == "__main__":
    main()
