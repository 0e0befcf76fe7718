"""The benchmarks page and its chart are generated from invented results."""

import mmap
import os
import shutil
from itertools import count
from xml.etree import ElementTree

from tests.bench import chart, measure, page, table
from tests.bench.rounds import OURS, Ratio, alternate
from tests.doc_pages import DOCS

RESULTS = {
    "requests": {"Put (µs)": {"etcd": [200, 400, 300], "pyetcd": [100, 100, 240]}},
    "history": {"A & B (ms)": {"etcd": [1, 1, 1], "pyetcd": [2, 2, 2], "mypyc": [0.5, 1.1, 1.2]}},
    "failover": {"SIGKILL": {"pyetcd": [50, 10, 40, 20, 30]}},
    "interfaces": {
        "`du`: 5 keys": {table.USUAL: [1], "pyetcd": [4]},
        "`snapshot`: 5 keys": {table.USUAL: [1], "pyetcd": [4, 6], "etcdutl": [2, 2]},
    },
}


def test_page_has_paired_ratios_with_ranges_and_its_chart_shows_wins_and_losses(tmp_path):
    for folder in ("concepts", "images"):
        (tmp_path / folder).mkdir()
    target = shutil.copy(DOCS / "concepts/benchmarks.md", tmp_path / "concepts/benchmarks.md")
    page.publish("A machine.", RESULTS, target)
    assert {
        "| Put (µs) | 300 | 147 | 0.50 (0.25–0.80) |",
        "| A & B (ms) | 1.00 | 2.00 | 2.00 (2.00–2.00) | 1.10 (0.50–1.20), level |",
        "| SIGKILL: pyetcd | 10.0 | 20.0 | 30.0 | 40.0 | 50.0 |",
        "| `du`: 5 keys | 1.00 | 4.00 | – | – |",
        "| `snapshot`: 5 keys | 1.00 | 5.00 | etcdutl | 2.50 (2.00–3.00) |",
    } <= set(target.read_text().splitlines())
    image = ElementTree.parse(target.parent / page.CHART)
    bars = [path for path in image.findall("{*}path") if path.get("stroke") == chart.COLORS[OURS]]
    assert [float(bar.get("d").split("H")[1]) - chart.PARITY for bar in bars] == [-chart.DOUBLING, chart.DOUBLING]


def test_change_in_the_machines_speed_between_rounds_leaves_the_ratio_unchanged():
    assert Ratio.of([1, 10, 100], [2, 20, 200]) == (0.5, 0.5, 0.5)


def test_each_sample_is_paired_with_the_other_contestants_sample_of_the_same_round():
    clock = count()
    assert alternate("ab", 2, lambda _: next(clock)) == {"a": [0, 2], "b": [1, 3]}


def test_runs_disagree_if_a_median_lies_outside_the_range_of_the_other_run():
    later = RESULTS | {"requests": {"Put (µs)": {"etcd": [1, 1, 1], "pyetcd": [0.45, 0.9, 0.95]}}}
    report = page.agreement(RESULTS, later)
    assert report.startswith("For 3 of 4 ratios") and "ranges of 0 do not" in report and "requests: Put" in report
    assert page.agreement(RESULTS, RESULTS).startswith("For 4 of 4 ratios")


def test_mapped_file_counts_as_rss_but_not_as_anonymous_memory(tmp_path):
    size = 64 << 20
    with open(tmp_path / "file", "w+b") as file:
        file.truncate(size)
        with mmap.mmap(file.fileno(), size, prot=mmap.PROT_READ) as mapped:
            assert not any(mapped[:: mmap.PAGESIZE])
            assert measure.rss_bytes(os.getpid()) - measure.anonymous_bytes(os.getpid()) >= size
