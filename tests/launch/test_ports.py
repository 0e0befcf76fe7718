"""The port allocator reuses ports, except those of a server that is restarting."""

from pyetcd.launch.ports import BLOCK, BLOCKS, free_port, keep_ports


def test_kept_port_is_not_returned_again_when_the_allocator_wraps_around():
    def all_ports():
        return {free_port() for _ in range(3 * BLOCK * BLOCKS)}

    port = free_port()
    with keep_ports(port):
        assert port not in all_ports()
    assert port in all_ports()
