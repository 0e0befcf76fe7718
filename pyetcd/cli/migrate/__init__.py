"""The subcommands of ``pyetcd migrate``.

The subcommands combine the migration logic in ``pyetcd.migrate`` with the pyetcd server and its storage.
"""
