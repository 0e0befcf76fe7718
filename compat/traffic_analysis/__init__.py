"""Shared options, input handling and tables for ``pyetcd compat report`` and ``pyetcd compat replay``."""
