"""Run the load generators on their own CPU, and parse their output."""

from __future__ import annotations

import json
import re
import shutil
import statistics
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.upstream_tools import TOOLS_DIRECTORY

LOAD_CPU = 1


class LoadFailed(RuntimeError):
    """A load generator failed, or its output could not be parsed."""


@dataclass
class Load:
    """The result of one run. Latencies are in milliseconds, and are None if the tool reports no meaningful values."""

    ops: int
    rate: float
    p50: float | None = None
    p99: float | None = None
    worst: float | None = None


def pinned(command: list[str], timeout: float = 900, nice: int = 0) -> str:
    prefix = ["taskset", "-c", str(LOAD_CPU), *(["nice", "-n", str(nice)] if nice else [])]
    done = subprocess.run([*prefix, *command], capture_output=True, text=True, timeout=timeout)
    if done.returncode != 0:
        raise LoadFailed(
            f"{' '.join(command)} exited with status {done.returncode}\n{(done.stdout + done.stderr)[-1500:]}"
        )
    return done.stdout


@contextmanager
def in_background(command: list[str], cpu: int = LOAD_CPU, nice: int = 10) -> Iterator[None]:
    """Run ``command`` in the background during the block.

    By default, it has low priority on the load generator's CPU.
    """
    pinned_command = ["nice", "-n", str(nice), "taskset", "-c", str(cpu), *command]
    process = subprocess.Popen(pinned_command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        yield
    finally:
        process.kill()
        process.wait()


def benchmark(endpoint: str, arguments: str, ops: int, *, latency: bool = True) -> Load:
    """Run etcd's ``benchmark`` tool."""
    command = [str(TOOLS_DIRECTORY / "benchmark"), f"--endpoints={endpoint}", "--precise", *arguments.split()]
    return read_benchmark(pinned(command), ops, latency=latency)


def read_benchmark(output: str, ops: int, *, latency: bool = True) -> Load:
    """Parse the output of ``benchmark``. If it has several summaries, as for watches, use the last summary."""
    text = output.rsplit("Summary:", 1)[-1]
    rate = re.search(r"Requests/sec:\s+([\d.e+-]+)", text)
    if rate is None or "Error distribution" in text:
        raise LoadFailed(f"benchmark reported errors or no request rate:\n{text[-1500:]}")
    if not latency:
        return Load(ops, float(rate[1]))
    slowest = _milliseconds(text, r"Slowest:\s+([\d.e+-]+)")
    # with few samples the tool leaves the high percentiles out
    p99 = _milliseconds(text, r"\b99% in ([\d.e+-]+)") or slowest
    return Load(ops, float(rate[1]), _milliseconds(text, r"\b50% in ([\d.e+-]+)"), p99, slowest)


def _milliseconds(text: str, pattern: str) -> float | None:
    found = re.search(pattern, text)
    return float(found[1]) * 1000 if found else None


def load(endpoint: str, arguments: str) -> Load:
    """Run the generator in load/, which has workloads for Kubernetes transactions, bulk loading and paced requests."""
    command = [str(TOOLS_DIRECTORY / "load"), *arguments.split()]
    result = json.loads(pinned([*command[:2], f"--endpoint={endpoint}", *command[2:]]))
    return Load(result["ops"], result["ops"] / result["seconds"], result["p50_ms"], result["p99_ms"], result["max_ms"])


def h2load_program() -> str:
    program = shutil.which("h2load")
    if program is None:
        raise LoadFailed(
            "h2load is not installed. Install Debian's nghttp2-client, or use --only to skip h2load and stalls"
        )
    return program


def h2load_command(endpoint: str, method: str, message: bytes, scratch: Path, arguments: str) -> list[str]:
    """Return an h2load command that repeatedly sends the same gRPC message to ``method``."""
    body = scratch / "body"
    body.write_bytes(b"\0" + len(message).to_bytes(4, "big") + message)
    headers = ["-H", "content-type: application/grpc", "-H", "te: trailers"]
    return [h2load_program(), *arguments.split(), "-d", str(body), *headers, f"http://{endpoint}{method}"]


def h2load(endpoint: str, method: str, message: bytes, arguments: str) -> Load:
    with tempfile.TemporaryDirectory() as directory:
        scratch = Path(directory)
        log = scratch / "log"
        command = h2load_command(endpoint, method, message, scratch, arguments)
        text = pinned([*command[:-1], f"--log-file={log}", command[-1]])
        rate = re.search(r"finished in .*?, ([\d.]+) req/s", text)
        failed = re.search(r"(\d+) failed, (\d+) errored", text)
        if rate is None or failed is None or failed.groups() != ("0", "0"):
            raise LoadFailed(f"{' '.join(command)} reported errors or no request rate:\n{text[-1500:]}")
        micros = [int(line.split("\t")[2]) for line in log.read_text().splitlines()]
    hundredths = statistics.quantiles(micros, n=100)
    return Load(len(micros), float(rate[1]), hundredths[49] / 1000, hundredths[98] / 1000, max(micros) / 1000)
