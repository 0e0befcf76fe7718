"""A member on a nearly full disk, and a member that reads large responses from disk while it sends them."""

import base64
import json
import shutil
import subprocess
from contextlib import closing
from urllib.request import urlopen

import grpc
import pytest

from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.cluster import eventually
from tests.migrate.small_disk import SmallDisk
from tests.servers import Server, command_under_test, etcdctl

pytestmark = pytest.mark.all
VALUE = bytes(100_000)


def fill(server, count):
    with grpc.insecure_channel(server.endpoint) as channel:
        for number in range(count):
            request = rpc.PutRequest(key=b"k%03d" % number, value=VALUE)
            channel.unary_unary("/etcdserverpb.KV/Put")(request.SerializeToString(), timeout=120)


def test_defragmentation_without_space_fails_like_etcd_and_succeeds_after_a_compaction(tmp_path):
    def run(*arguments):
        done = etcdctl(server.endpoint, *arguments)
        assert done.returncode == 0, done.stderr

    free = 30 << 20
    flags = ["--quota-backend-bytes=40000000", f"--data-dir={tmp_path}/disk/data"]
    with closing(SmallDisk(tmp_path / "disk", 500)) as disk, Server(command_under_test(), tmp_path, flags) as server:
        with pytest.raises(grpc.RpcError, match="space exceeded"):
            fill(server, 500)
        run("defrag")
        size = shutil.disk_usage(disk.path).used + free
        subprocess.run(["mount", "-o", f"remount,size={size}", disk.path], check=True)
        run("del", "k000")
        assert b"no space left on device" in etcdctl(server.endpoint, "defrag").stderr
        deleted = json.loads(etcdctl(server.endpoint, "del", "k020", "l", "-w", "json").stdout)
        run("compaction", "--physical", str(deleted["header"]["revision"]))
        run("defrag")
        run("alarm", "disarm")
        fill(server, 20)
        assert shutil.disk_usage(disk.path).free > free + (20 << 20)
        server.stop()
        assert "corrupt;" not in server.log_text()


def compact(server):
    revision = json.loads(etcdctl(server.endpoint, "get", "a", "-w", "json").stdout)["header"]["revision"]
    etcdctl(server.endpoint, "compaction", str(revision)).check_returncode()


@pytest.mark.parametrize("lacks", ["quota", "disk"])
def test_defragmentation_waits_for_a_running_compaction_if_the_member_lacks_space(tmp_path, lacks):
    flags = ["--quota-backend-bytes=30000000", f"--data-dir={tmp_path}/disk/data", "--compaction-sleep-interval=200ms"]
    with closing(SmallDisk(tmp_path / "disk", 500)) as disk, Server(command_under_test(), tmp_path, flags) as server:
        if lacks == "quota":
            with pytest.raises(grpc.RpcError, match="space exceeded"):
                fill(server, 400)
            eventually(lambda: etcdctl(server.endpoint, "alarm", "list").stdout)
        else:
            fill(server, 250)
            size = shutil.disk_usage(disk.path).used + (10 << 20)
            subprocess.run(["mount", "-o", f"remount,size={size}", disk.path], check=True)
        etcdctl(server.endpoint, "del", "k010", "l").check_returncode()
        compact(server)
        for command in ("defrag", "alarm disarm", "put a b"):
            etcdctl(server.endpoint, *command.split()).check_returncode()
        (member,) = json.loads(etcdctl(server.endpoint, "endpoint", "status", "-w", "json").stdout)
        assert member["Status"]["dbSize"] < 2_000_000


def test_defragmentation_with_enough_space_does_not_wait_for_a_running_compaction(tmp_path):
    flags = ["--compaction-sleep-interval=1h", "--compaction-batch-limit=1"]
    with Server(command_under_test(), tmp_path, flags) as server:
        fill(server, 20)
        compact(server)
        assert etcdctl(server.endpoint, "defrag").returncode == 0


def test_concurrent_uncached_lists_arrive_complete_and_read_each_value_once(tmp_path):
    request = rpc.RangeRequest(key=b"k", range_end=b"l").SerializeToString()
    with Server(command_under_test(), tmp_path, ["--value-cache-bytes=0"]) as server:
        fill(server, 100)
        with grpc.insecure_channel(server.endpoint, [("grpc.max_receive_message_length", -1)]) as channel:
            stub = channel.unary_unary("/etcdserverpb.KV/Range", response_deserializer=rpc.RangeResponse.FromString)
            calls = [
                stub.future(request, timeout=120, compression=each) for each in (grpc.Compression.Gzip, *[None] * 8)
            ]
            with urlopen(f"{server.url}/v3/kv/range", b'{"key": "aw==", "range_end": "bA=="}', timeout=120) as response:
                assert [base64.b64decode(each["value"]) for each in json.load(response)["kvs"]] == [VALUE] * 100
            for call in calls:
                assert [each.value for each in call.result().kvs] == [VALUE] * 100
        with urlopen(f"{server.url}/metrics", timeout=120) as response:
            assert b"pyetcd_value_cache_misses_total 1000\n" in response.read()
