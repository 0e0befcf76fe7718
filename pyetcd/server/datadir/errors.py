"""The errors of the commands that work on data directories. A command can catch them without importing the server."""


class CannotReadMember(Exception):
    """The directory is in use, is corrupt or contains no member. The message gives the reason."""


class RestoreError(Exception):
    """The snapshot cannot be restored to the target directory. The message says why."""
