"""Run ``pyetcd conformance hunt`` on pyetcd and etcd members, and report the outage that each fault causes.

usage: python -m tests.clusters.faults [--members ppp] [--only kill pause] [--folder DIR] [HUNT OPTIONS]
"""

from __future__ import annotations

import argparse
import shlex
import sys

from pyetcd.conformance import cli

from tests.clusters.cluster import RELEASES
from tests.servers import command_under_test

OTHER_NAMES = {"freeze": "pause"}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    kinds = "Run one member for each letter: p is pyetcd, o is etcd 3.7.1, 6 is 3.6 and 5 is 3.5 (default: ppp)."
    parser.add_argument("--members", default="ppp", metavar="KINDS", help=kinds)
    parser.add_argument("--folder", default="", help="Save logs and data in this directory after a violation.")
    parser.add_argument("--only", nargs="+", metavar="FAULT", default=[])
    options, rest = parser.parse_known_args()
    servers = [f"--server={shlex.join(RELEASES.get(kind) or command_under_test())}" for kind in options.members]
    only = [f"--only={OTHER_NAMES.get(name, name)}" for name in options.only]
    usual = ["--seconds=60", "--load=never", "--again=0", "--outages", f"--keep={options.folder}"]
    return cli.main(["hunt", *servers, *only, *usual, *rest])


if __name__ == "__main__":
    sys.exit(main())
