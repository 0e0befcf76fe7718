"""The rich console for progress bars and live views."""

from __future__ import annotations

from rich.console import Console

from .terminal import is_in_background


class ForegroundConsole(Console):
    """A console that writes as if to a file while the command runs in the background."""

    @property
    def is_terminal(self) -> bool:
        return super().is_terminal and not is_in_background(self.file)

    @property
    def is_interactive(self) -> bool:
        return self.is_terminal and not self.is_dumb_terminal

    @is_interactive.setter
    def is_interactive(self, value: bool) -> None:
        """Ignore the value that rich determines once at startup."""
