"""A measure of work that does not depend on the speed or the load of the machine."""

import gc
import sys


class LineCounter:
    """Counts the lines of Python that this thread executes in ``with`` blocks. A call of native code is one line."""

    def __init__(self):
        self.lines = 0

    def __enter__(self):
        self._previous = sys.gettrace()
        gc.disable()  # Finalizers of other tests' objects would be counted.
        sys.settrace(self._trace)
        return self

    def __exit__(self, *exception):
        sys.settrace(self._previous)
        gc.enable()

    def _trace(self, frame, event, argument):
        self.lines += event == "line"
        return self._trace
