"""A machine for each member, on a common switch, whose links can be cut.  All of it ends with the namespaces."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager

from .namespaces import has_own
from .system import SystemRefuses, run

HERE = "10.77.0.1"
NOBODY = "02:00:00:00:00:ff"
"""The hardware address of no machine: what is sent there is lost without a word, as on a broken link."""


def make_machines(count: int) -> list[Machine]:
    """Make a switch, and machines that reach each other and the clients here.  Raises SystemRefuses."""
    if not has_own("network"):
        raise SystemRefuses("separate networks require Linux, iproute2 and permission to create namespaces")
    _make_switch()
    machines = [Machine(number) for number in range(1, count + 1)]
    for machine in machines:
        for other in machines:
            machine.reach(other)
    return machines


def _make_switch() -> None:
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "switch", "address", "02:00:00:00:00:fe", "type", "bridge")
    run("ip", "addr", "add", f"{HERE}/24", "dev", "switch")
    run("ip", "link", "set", "switch", "up")


def _new_namespace() -> int:
    """Return the id of a process that holds a new network namespace."""
    holder = os.posix_spawnp("unshare", ["unshare", "--net", "sleep", "infinity"], os.environ)
    while os.readlink(f"/proc/{holder}/ns/net") == os.readlink("/proc/self/ns/net"):
        time.sleep(0.001)
    return holder


class Machine:
    """A network namespace with one address; a command runs there behind ``prefix``."""

    def __init__(self, number: int) -> None:
        self.address, self._hardware = f"10.77.0.{10 + number}", f"02:00:00:00:00:{number:02x}"
        holder = _new_namespace()
        self.prefix = ("nsenter", f"--net=/proc/{holder}/ns/net")
        run("ip", "link", "add", f"port{number}", "type", "veth", "peer", "name", "eth0", "netns", str(holder))
        run("ip", "link", "set", f"port{number}", "master", "switch", "up")
        self._run(f"ip addr add {self.address}/24 dev eth0")
        self._run(f"ip link set eth0 address {self._hardware} up")
        self._run("ip link set lo up")

    def _run(self, command: str) -> None:
        run(*self.prefix, *command.split())

    def lose(self, to: Machine) -> None:
        """Lose what this one sends there; the other direction is not touched."""
        self._run(f"ip neigh replace {to.address} lladdr {NOBODY} dev eth0 nud permanent")

    def hold(self, to: Machine) -> None:
        """Keep back what this one sends there: the kernel queues packets for a neighbour that it does not know yet."""
        self._run(f"ip neigh replace {to.address} dev eth0 nud incomplete")

    def reach(self, to: Machine) -> None:
        """End ``lose`` or ``hold``; what was kept back arrives at once."""
        self._run(f"ip neigh replace {to.address} lladdr {to._hardware} dev eth0 nud permanent")

    @contextmanager
    def refused_by(self, other: Machine) -> Iterator[None]:
        """Reset this machine's connections with ``other`` and refuse new ones, as a firewall's REJECT rule does.

        The other address becomes a local address, on which no process listens.  Packets from the real owner of the
        address must still be accepted, because the replies to them trigger the resets.
        """
        run(*self.prefix, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/conf/eth0/accept_local")
        self._run(f"ip route add local {other.address} dev lo")
        try:
            yield
        finally:
            self._run(f"ip route del local {other.address} dev lo")

    def slow_down(self, rate: str, queue: str = "1s") -> None:
        """Limit all outgoing traffic to a rate such as 1mbit.  Packets wait for at most ``queue``."""
        self._run(f"tc qdisc replace dev eth0 root tbf rate {rate} burst 16k latency {queue}")

    def speed_up(self) -> None:
        self._run("tc qdisc del dev eth0 root")
