"""The actions behind the buttons of the web UI.

One action runs at a time, on its own thread, and its result is kept. A lost connection therefore does not interrupt an
action, and a page that is opened later also shows the result.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from pyetcd.remote_cluster.recent_errors import describe_error

from ..errors import MigrateError

CommandHandler = Callable[[dict[str, Any]], dict[str, Any]]


class ActionSpec(NamedTuple):
    """An action that the web UI offers.

    Attributes:
        verb: The migration command to run, such as ``cutover``.
        allowed_args: The arguments that the browser may set, with their types.
        fixed_args: The arguments that have fixed values.
    """

    verb: str
    allowed_args: Mapping[str, type] = {}
    fixed_args: Mapping[str, Any] = {}


MIGRATION_ACTIONS = {
    "verify": ActionSpec("verify", {"restart": bool}),
    "cutover": ActionSpec("cutover", {"fence": str, "max_pause": float}),
    "rollback": ActionSpec("rollback", {"max_pause": float}),
    "complete": ActionSpec("stop", fixed_args={"complete": True}),
}
REPLACEMENT_ACTIONS = {"stop": ActionSpec("stop")}
FENCES = ("auth", "corrupt", "nospace", "none")
"""The ``command`` fence is excluded, because it would let a visitor run arbitrary shell commands."""


class ActionRunner:
    """Runs the actions that a user starts in the web UI.

    Each action runs one of the migration's commands, such as ``cutover``.

    Args:
        handlers: The function that executes each command, by command name.
        offered: The actions that the web UI offers, by action name.
    """

    def __init__(self, handlers: Mapping[str, CommandHandler], offered: Mapping[str, ActionSpec]) -> None:
        self._handlers = handlers
        self._offered = offered
        self._lock = threading.Lock()
        self._last: dict[str, Any] = {}

    def begin(self, name: str, arguments: Any) -> None:
        """Start an action.

        Raises MigrateError if the web UI does not offer the action, or if another action is running.
        """
        request = validate_action(self._offered, name, arguments)
        with self._lock:
            if self._last.get("running"):
                raise MigrateError(f"the action {self._last['name']!r} is still running; wait for it to finish")
            self._last = {"name": name, "running": True, "began": time.time()}
        threading.Thread(target=self._run, args=(name, request), name=f"ui {name}", daemon=True).start()

    def last(self) -> dict[str, Any]:
        """Return the status of the most recent action, or an empty dictionary if no action has been started.

        The status has the fields ``name``, ``running`` and ``began`` (a Unix time). A finished action also has
        ``ended``, and either a report or an error.
        """
        with self._lock:
            return dict(self._last)

    def _run(self, name: str, request: dict[str, Any]) -> None:
        result: dict[str, Any]
        try:
            result = {"report": self._handlers[self._offered[name].verb](request)}
        except Exception as error:  # the web UI shows every kind of error
            result = {"error": describe_error(error)}
        with self._lock:
            self._last = {**self._last, "running": False, "ended": time.time(), **result}


def validate_action(offered: Mapping[str, ActionSpec], name: str, arguments: Any) -> dict[str, Any]:
    """Validate an action that the browser requested, and return the migration command to run.

    The result has the command's name under the key "verb", and one entry for each of the command's arguments.

    Raises MigrateError if the web UI does not offer the action, or if an argument is not allowed or is invalid.
    """
    if name not in offered:
        raise MigrateError(f"cannot run the action {name!r}: the action is unknown")
    if not isinstance(arguments, dict):
        raise MigrateError(f"cannot run the action {name!r}: its arguments are not a JSON object")
    offer = offered[name]
    for field, value in arguments.items():
        kind = offer.allowed_args.get(field)
        if kind is None or not isinstance(value, (int, float) if kind is float else kind):
            raise MigrateError(
                f"the action {name!r} does not accept the argument {field!r}, or the argument's value has the wrong "
                "type"
            )
    if arguments.get("fence", "auth") not in FENCES:
        raise MigrateError(
            f"the web UI cannot block writes to the source with the method {arguments['fence']!r}; choose one of "
            f"these methods: {', '.join(FENCES)}"
        )
    return {"verb": offer.verb, **arguments, **offer.fixed_args}
