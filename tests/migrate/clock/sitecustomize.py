"""Skew the clock of any process that has this directory in PYTHONPATH.

The file that WRONG_CLOCK names contains the offset in seconds.
"""

from __future__ import annotations

import os
import time
from pathlib import Path

_file, _right = Path(os.environ["WRONG_CLOCK"]), time.time
time.time = lambda: _right() + float(_file.read_text() or 0)
