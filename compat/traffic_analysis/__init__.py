"""The options, input handling and table output that ``pyetcd compat report`` and ``pyetcd compat replay`` share."""
