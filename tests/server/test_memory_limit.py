"""The server warns if its quota does not fit in the memory limit of its cgroup."""

import sys
from unittest.mock import Mock

import pytest

from pyetcd.base.cgroups import cgroup_memory_limit
from pyetcd.server.memory_limit import warn_if_quota_exceeds_memory
from tests.servers import Server

GIB = 1 << 30
V1, V2 = "cgroup cgroup rw,memory", "cgroup2 cgroup2 rw"
LAYOUTS = {
    "v2 container": ("0::/", "/", V2, {"memory.max": GIB}, GIB),
    "v2 without a limit": ("0::/a", "/", V2, {"a/memory.max": "max"}, None),
    "v2 limit of the parent": ("0::/a/b", "/", V2, {"a/memory.max": GIB, "a/b/memory.max": "max"}, GIB),
    "v2 lowest limit": ("0::/a/b:c", "/", V2, {"a/memory.max": 2 * GIB, "a/b:c/memory.max": GIB}, GIB),
    "v2 throttling limit": ("0::/a/b", "/", V2, {"a/memory.high": GIB, "a/b/memory.max": 2 * GIB}, GIB),
    "v1 hidden parent": ("4:memory:/a", "/a", V1, {"memory.stat": f"rss 1\nhierarchical_memory_limit {GIB}"}, GIB),
    "v1 host": ("4:memory:/a\n0::/", "/", V1, {"a/memory.limit_in_bytes": GIB}, GIB),
    "v1 container": ("4:cpu,memory:/docker/a", "/docker/a", V1, {"memory.limit_in_bytes": GIB}, GIB),
    "v1 without a limit": ("4:memory:/", "/", V1, {"memory.limit_in_bytes": 9223372036854771712}, None),
    "mount of another cgroup": ("0::/a", "/b", V2, {"memory.max": GIB}, None),
    "unknown format": ("text", "/", V2, {}, None),
}


@pytest.mark.parametrize("layout", LAYOUTS)
def test_memory_limit_is_read_from_each_cgroup_layout(layout, tmp_path):
    groups, root, file_system, files, expected = LAYOUTS[layout]
    (tmp_path / "cgroup").write_text(groups + "\n")
    mounts = f"1 0 0:1 / / rw - ext4 /dev/a rw\n2 1 0:2 {root} {tmp_path}/my\\040groups rw shared:1 - {file_system}\n"
    (tmp_path / "mountinfo").write_text(mounts)
    for name, value in files.items():
        file = tmp_path / "my groups" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"{value}\n")
    assert cgroup_memory_limit(tmp_path) == expected


def test_system_without_cgroups_has_no_memory_limit(tmp_path):
    assert cgroup_memory_limit(tmp_path) is None


@pytest.mark.parametrize(
    ("quota", "limit", "cache", "warns"),
    [
        (8 * GIB, GIB, -1, True),
        (GIB, GIB, -1, False),
        (GIB, GIB, GIB, True),
        (GIB, 2 * GIB, 9 * GIB, False),
        (0, 64 * GIB, -1, True),
        (0, None, -1, False),
    ],
)
def test_warning_appears_only_if_a_full_database_does_not_fit(quota, limit, cache, warns):
    log = Mock()
    warn_if_quota_exceeds_memory(log, quota, limit, cache)
    assert log.warn.called == warns


@pytest.mark.parametrize("has_peers", [False, True])
def test_warning_counts_the_raft_log_of_a_cluster_member(has_peers):
    log = Mock()
    warn_if_quota_exceeds_memory(log, 2 * GIB, GIB, -1, has_peers)
    assert log.warn.called == has_peers


def test_server_with_a_low_memory_limit_warns_and_starts(tmp_path):
    code = (
        f"from pyetcd.base import cgroups; cgroups.cgroup_memory_limit = lambda: {GIB // 2}; "
        "from pyetcd.cli.main import main; main()"
    )
    server = Server((sys.executable, "-c", code), tmp_path)
    server.start()
    server.stop()
    assert '"memory-limit":"537 MB","value-cache-size":"134 MB"' in server.log_text()
