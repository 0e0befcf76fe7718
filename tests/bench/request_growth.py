"""Print how the CPU time of requests grows with their size, and how long they occupy the event loop.

The tests of the same requests count lines of Python, so only this benchmark sees the time spent in native code.

usage: python -m tests.bench.request_growth
"""

import gc
from tempfile import TemporaryDirectory
from time import monotonic, process_time, thread_time
from timeit import timeit

from tests.api.rpc.test_scaling import ROUNDS, TABLE, TIMES, prepared_calls
from tests.member.test_iteration_length import KEYS, REQUESTS, iteration_lengths, member_with_keys


def main():
    print(f"CPU time at one size and at {TIMES} times that size (minimum of {ROUNDS} alternating rounds)")
    for row in TABLE:
        pairs = zip(prepared_calls(row, row.size), prepared_calls(row, TIMES * row.size), strict=True)
        times = [[timeit(call, timer=process_time, number=1) * 1000 for call in pair] for pair in pairs]
        small, large = map(min, zip(*times, strict=True))
        print(f"{row.method:28} {row.grows.__name__:12} {small:7.2f} ms {large:7.2f} ms {large / small:5.1f} times")
        gc.collect()
    print(f"\nCPU time of a request for {KEYS:,} keys, and of its longest event loop iteration")
    for name in REQUESTS:
        with TemporaryDirectory() as directory, member_with_keys(directory, monotonic) as served:
            spent = iteration_lengths(served, name, thread_time)
        print(f"{name:41} {sum(spent) * 1000:7.2f} ms {max(spent) * 1000:7.2f} ms")


if __name__ == "__main__":
    main()
