"""``python -m pyetcd.testing`` is another name for ``pyetcd test-server``."""

import sys

from pyetcd.testing.command import main

if __name__ == "__main__":
    main(sys.argv[1:], "python -m pyetcd.testing")
