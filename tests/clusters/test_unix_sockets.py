"""Members whose peer URLs are the paths of Unix sockets."""

from tests.servers import Server, command_under_test, etcdctl


def member(folder, name, *earlier):
    urls = {each: f"unix://{folder}/{each}.sock" for each in (*earlier, name)}
    flags = [
        f"--name={name}",
        f"--listen-peer-urls={urls[name]}",
        f"--initial-advertise-peer-urls={urls[name]}",
        "--initial-cluster=" + ",".join(map("=".join, urls.items())),
        f"--initial-cluster-state={'existing' if earlier else 'new'}",
    ]
    return Server(command_under_test(), folder / name, flags)


def test_members_with_socket_paths_as_peer_urls_replicate_before_and_after_a_crash(tmp_path_factory):
    folder = tmp_path_factory.mktemp("unix")  # A socket's path must be short.
    with member(folder, "a") as first:
        added = etcdctl(first.endpoint, "member", "add", "b", f"--peer-urls=unix://{folder}/b.sock")
        assert added.returncode == 0, added.stderr
        with member(folder, "b", "a") as second:
            assert etcdctl(first.endpoint, "put", "key", "value").stdout == b"OK\n"
            assert etcdctl(second.endpoint, "get", "key").stdout == b"key\nvalue\n"
            first.kill()  # The socket file remains.
            first.start()
            assert etcdctl(second.endpoint, "put", "key", "newer").stdout == b"OK\n"
            assert etcdctl(first.endpoint, "get", "key").stdout == b"key\nnewer\n"
