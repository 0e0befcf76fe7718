"""The subcommands of ``pyetcd migrate``. They connect the migrate package to the server's storage and runtime."""
