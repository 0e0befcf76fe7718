"""``pyetcd conformance hunt`` on a cluster of our members and official ones, with the outage that each fault causes.

usage: python -m tests.clusters.faults [--members ppp] [--only kill pause] [--folder DIR] [FLAGS OF THE HUNT]
"""

from __future__ import annotations

import argparse
import shlex
import sys

from pyetcd.conformance import cli

from tests.servers import OFFICIAL, our_command

OTHER_NAMES = {"freeze": "pause"}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--members", default="ppp", metavar="KINDS", help="p: pyetcd, o: official etcd")
    parser.add_argument("--folder", default="", help="keep logs and data there if something is wrong")
    parser.add_argument("--only", nargs="+", metavar="FAULT", default=[])
    options, rest = parser.parse_known_args()
    servers = [f"--server={shlex.join(OFFICIAL if kind == 'o' else our_command())}" for kind in options.members]
    only = [f"--only={OTHER_NAMES.get(name, name)}" for name in options.only]
    usual = ["--seconds=60", "--load=never", "--again=0", "--outages", f"--keep={options.folder}"]
    return cli.main(["hunt", *servers, *only, *usual, *rest])


if __name__ == "__main__":
    sys.exit(main())
