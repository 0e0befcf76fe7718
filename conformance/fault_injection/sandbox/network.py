"""Give each member its own Linux network namespace on a shared bridge, so that the test can cut individual links.

The bridge and the links exist only inside the test's private namespaces, so the kernel removes them when the test
exits.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager

from .namespaces import has_private_namespace
from .system_commands import UnsupportedHost, run

BRIDGE_ADDRESS = "10.77.0.1"
UNUSED_MAC = "02:00:00:00:00:ff"
"""An unused MAC address. Packets that are sent to it are silently dropped, as on a broken link."""


def make_machines(count: int) -> list[Machine]:
    """Create a bridge and simulated machines (network namespaces) that can reach each other and the clients.

    Raises UnsupportedHost if the test is not running in a private network namespace, or if a setup command such as
    ``ip`` fails or is not installed.
    """
    if not has_private_namespace("network"):
        raise UnsupportedHost("network isolation requires Linux, iproute2 and permission to create namespaces")
    _make_switch()
    machines = [Machine(number) for number in range(1, count + 1)]
    for machine in machines:
        for other in machines:
            machine.restore_link_to(other)
    return machines


def _make_switch() -> None:
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "switch", "address", "02:00:00:00:00:fe", "type", "bridge")
    run("ip", "addr", "add", f"{BRIDGE_ADDRESS}/24", "dev", "switch")
    run("ip", "link", "set", "switch", "up")


def _new_namespace() -> int:
    """Start a process that keeps a new network namespace alive, and return its PID."""
    holder = os.posix_spawnp("unshare", ["unshare", "--net", "sleep", "infinity"], os.environ)
    while os.readlink(f"/proc/{holder}/ns/net") == os.readlink("/proc/self/ns/net"):
        time.sleep(0.001)
    return holder


class Machine:
    """A simulated machine, which is a network namespace with one IP address.

    To run a command in the namespace, start the command line with the arguments in the ``prefix`` attribute.
    """

    def __init__(self, number: int) -> None:
        self.address, self._mac = f"10.77.0.{10 + number}", f"02:00:00:00:00:{number:02x}"
        holder = _new_namespace()
        self.prefix = ("nsenter", f"--net=/proc/{holder}/ns/net")
        run("ip", "link", "add", f"port{number}", "type", "veth", "peer", "name", "eth0", "netns", str(holder))
        run("ip", "link", "set", f"port{number}", "master", "switch", "up")
        self._run(f"ip addr add {self.address}/24 dev eth0")
        self._run(f"ip link set eth0 address {self._mac} up")
        self._run("ip link set lo up")

    def _run(self, command: str) -> None:
        run(*self.prefix, *command.split())

    def drop_packets_to(self, to: Machine) -> None:
        """Drop the packets that this machine sends to ``to``. The other direction is not affected."""
        self._run(f"ip neigh replace {to.address} lladdr {UNUSED_MAC} dev eth0 nud permanent")

    def delay_packets_to(self, to: Machine) -> None:
        """Delay the packets that this machine sends to the machine ``to``.

        The method marks the neighbor (ARP) entry of ``to`` as unresolved, which makes the kernel queue the packets.
        """
        self._run(f"ip neigh replace {to.address} dev eth0 nud incomplete")

    def restore_link_to(self, to: Machine) -> None:
        """Undo ``drop_packets_to`` or ``delay_packets_to``. Delayed packets are delivered immediately."""
        self._run(f"ip neigh replace {to.address} lladdr {to._mac} dev eth0 nud permanent")

    @contextmanager
    def refused_by(self, other: Machine) -> Iterator[None]:
        """Simulate a firewall REJECT rule for connections from this machine to ``other``.

        Inside the ``with`` block, existing connections are reset and new connections are refused.
        """
        # Route the other machine's address to the loopback interface, where no process listens, so the kernel responds
        # with a TCP reset. The other machine's packets still arrive, but the replies to them take the same route and
        # are reset too.
        run(*self.prefix, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/conf/eth0/accept_local")
        self._run(f"ip route add local {other.address} dev lo")
        try:
            yield
        finally:
            self._run(f"ip route del local {other.address} dev lo")

    def limit_bandwidth(self, rate: str, queue: str = "1s") -> None:
        """Limit this machine's outgoing traffic to ``rate``, such as "1mbit".

        ``queue`` is the longest time that a packet may wait to be sent, such as "1s".
        """
        self._run(f"tc qdisc replace dev eth0 root tbf rate {rate} burst 16k latency {queue}")

    def restore_bandwidth(self) -> None:
        self._run("tc qdisc del dev eth0 root")
