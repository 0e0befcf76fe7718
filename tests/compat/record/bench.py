"""Measure what recording costs: ``make record-bench``.

latency  etcd's benchmark tool sends 5,000 requests at 1,000 per second over one connection without TLS, alternately to
         etcd and to the proxy in front of it. etcd runs with --unsafe-no-fsync, so that the disk does not hide the
         difference. Each figure is based on the median of five runs.
cpu      A pyetcd server runs workloads of `make bench` alternately without a flag, with --record-dir and with
         --access-log. Each figure is based on the median of five runs, and includes all threads of the server.
memory   32 clients send puts of 256 bytes to 10,000 keys through the proxy. The recording is then reported, and
         replayed on etcd. Each figure is the sum of the peak resident memory of a command's processes, without the
         server that the replay starts.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from statistics import median

import psutil

from pyetcd.launch.etcd_process import PYETCD, EtcdProcess
from tests.bench.measure import wait_for_idle_machine
from tests.bench.tools import LoadFailed, benchmark, read_benchmark
from tests.compat.record.recording_proxy import RecordingProxy
from tests.upstream_tools import TOOLS_DIRECTORY

PUTS = "put --key-space-size=10000 --val-size=256"
LATENCY_LOADS = {"Put of 256 bytes": PUTS, "Linearizable get": "range key --consistency=l"}
LATENCY_RATE, LATENCY_REQUESTS, LATENCY_ROUNDS = 1000, 5000, 5
MEMORY_REQUESTS = 1_000_000


def start_etcd() -> EtcdProcess:
    return EtcdProcess(str(TOOLS_DIRECTORY / "etcd"), flags=["--unsafe-no-fsync"])


def finish(proxy: RecordingProxy) -> None:
    if proxy.stop(timeout=180) != 0 or "not recorded" in proxy.log_text():
        raise LoadFailed(f"the recording is incomplete. Try a lower --rate:\n{proxy.log_text()}")


def latency(options: argparse.Namespace) -> str:
    total = max(round(LATENCY_REQUESTS * options.scale), 200)
    rows = [
        "| Request | Median, direct | Median, through the proxy | Added to the median | Added to the 99th percentile |",
        "| --- | ---: | ---: | ---: | ---: |",
    ]
    with tempfile.TemporaryDirectory() as folder, start_etcd() as etcd:
        for number, (name, workload) in enumerate(LATENCY_LOADS.items()):
            arguments = f"{workload} --total={total} --rate={LATENCY_RATE} --clients=10 --conns=1"
            direct, proxied = [], []
            for attempt in range(LATENCY_ROUNDS):
                direct.append(benchmark(etcd.endpoint, arguments, total))
                with RecordingProxy(Path(folder, f"{number}-{attempt}"), [etcd.url]) as proxy:
                    proxied.append(benchmark(proxy.endpoint, arguments, total))
                    finish(proxy)
            before, after = (median(each.p50 for each in runs) for runs in (direct, proxied))
            tail = median(each.p99 for each in proxied) - median(each.p99 for each in direct)
            rows.append(f"| {name} | {before:.2f} ms | {after:.2f} ms | {after - before:.2f} ms | {tail:.2f} ms |")
    return "\n".join(rows)


def cpu(options: argparse.Namespace) -> str:
    command = [sys.executable, "-m", "tests.bench.recording_cpu", f"--scale={options.scale}"]
    output = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout
    return "\n".join(line for line in output.splitlines() if line.startswith("|"))


def peak_bytes(process: psutil.Process) -> int:
    """Return the sum of the peak resident memory of a process and its live descendants, except for a server."""
    total = 0
    with suppress(psutil.Error):
        for each in (process, *process.children(recursive=True)):
            with suppress(psutil.Error, OSError, IndexError):
                if not any(word.startswith("--listen-client-urls") for word in each.cmdline()):
                    total += int(Path(f"/proc/{each.pid}/status").read_text().split("VmHWM:")[1].split()[0]) << 10
    return total


def run_sampled(command: Sequence[str], output: Path, sampled: psutil.Process | None = None) -> tuple[int, float]:
    """Run a command. Return the peak memory of the command or of ``sampled``, and the command's duration."""
    began, peak = time.monotonic(), 0
    with output.open("wb") as file, psutil.Popen(command, stdout=file, stderr=subprocess.STDOUT) as process:
        while process.poll() is None:
            peak = max(peak, peak_bytes(sampled or process))
            time.sleep(0.1)
    if process.returncode:
        raise LoadFailed(f"{' '.join(command)} exited with {process.returncode}:\n{output.read_text()[-3000:]}")
    return peak, time.monotonic() - began


def memory_row(total: int, rate: int) -> str:
    with tempfile.TemporaryDirectory() as folder:
        output = Path(folder, "output")
        with start_etcd() as etcd, RecordingProxy(Path(folder), [etcd.url]) as proxy:
            load = f"--endpoints={proxy.endpoint} {PUTS} --total={total} --rate={rate} --clients=32 --conns=4"
            recording, _ = run_sampled(
                [str(TOOLS_DIRECTORY / "benchmark"), *load.split()], output, psutil.Process(proxy.pid)
            )
            read_benchmark(output.read_text(), total, latency=False)
            finish(proxy)
        size = sum(path.stat().st_size for path in proxy.directory.iterdir())
        cells = [f"{total:,}", f"{size / 2**20:,.0f} MiB", f"{recording / 2**20:.0f} MiB"]
        for arguments in (["report"], ["replay", "--server", str(TOOLS_DIRECTORY / "etcd")]):
            peak, seconds = run_sampled([*PYETCD, "compat", *arguments, str(proxy.directory)], output)
            print(f"{arguments[0]} of {total:,} requests took {seconds:,.0f} s.", flush=True)
            cells.append(f"{peak / 2**20:.0f} MiB")
    return f"| {' | '.join(cells)} |"


def memory(options: argparse.Namespace) -> str:
    rows = [
        "| Requests | Size of the recording | `record` | `report` | `replay` |",
        "| ---: | ---: | ---: | ---: | ---: |",
    ]
    for divisor in (10, 1):
        rows.append(memory_row(max(round(MEMORY_REQUESTS * options.scale / divisor), 100), options.rate))
    return "\n".join(rows)


PARTS = {"latency": latency, "cpu": cpu, "memory": memory}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--only", action="append", choices=PARTS, help="Run only this part. May be repeated (default: all parts).")
    add("--scale", type=float, default=1.0, help="Factor for the number of requests (default: 1).")
    add("--rate", type=int, default=3000, help="Puts per second in the memory part (default: 3000).")
    options = parser.parse_args()
    for name in options.only or PARTS:
        if options.scale >= 1:
            wait_for_idle_machine(60)
        print(f"{PARTS[name](options)}\n", flush=True)


if __name__ == "__main__":
    main()
