"""The benchmarks page and its chart are generated from invented results."""

import mmap
import os
import shutil
from xml.etree import ElementTree

from tests.bench import chart, measure, million_keys, page
from tests.doc_pages import DOCS

RESULTS = {
    "machine": "A machine.",
    "rows": {"put-100": {"samples": {"official": [{"cpu_us": 200}], "ours": [{"cpu_us": 100}]}}},
    "everyday": {"official": [{"A & B": 1}], "ours": [{"A & B": 2}], "compiled": [{"A & B": 0.5}]},
    "sizes": {"ours": {"memory": 777 << 20}},
    "latency": {"ours": [{name: 3 for name, _, _ in million_keys.STALLS}]},
    "large": {"9 GB": {"ours": {"restart": 5}}},
}


def published(results, folder):
    (folder / "concepts").mkdir(exist_ok=True)
    target = folder / "concepts/benchmarks.md"
    if not target.exists():
        shutil.copy(DOCS / "concepts/benchmarks.md", target)
    page.publish(results, target)
    return target.read_text(), ElementTree.parse(target.parent / page.CHART)


def test_page_has_one_number_per_cell_and_its_chart_shows_wins_and_losses(tmp_path):
    text, image = published(RESULTS, tmp_path)
    assert "| Put | 200 | 100 |" in text and "| A & B | 1,000 | 2,000 | 500 |" in text and "(MiB) | 777 |" in text
    bars = [path for path in image.findall("{*}path") if path.get("stroke") == chart.COLORS["ours"]]
    assert [float(bar.get("d").split("H")[1]) - chart.PARITY for bar in bars] == [-chart.DOUBLING, chart.DOUBLING]


def test_section_without_new_results_keeps_its_tables(tmp_path):
    published(RESULTS, tmp_path)
    assert "(MiB) | 777 |" in published(RESULTS | {"sizes": {}}, tmp_path)[0]


def test_mapped_file_counts_as_rss_but_not_as_anonymous_memory(tmp_path):
    size = 64 << 20
    with open(tmp_path / "file", "w+b") as file:
        file.truncate(size)
        with mmap.mmap(file.fileno(), size, prot=mmap.PROT_READ) as mapped:
            assert not any(mapped[:: mmap.PAGESIZE])
            assert measure.rss_bytes(os.getpid()) - measure.anonymous_bytes(os.getpid()) >= size
