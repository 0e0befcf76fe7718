"""Shared modules for the test programs of Python clients. Each program has this directory on its import path."""
