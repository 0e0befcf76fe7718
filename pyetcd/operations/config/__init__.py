"""Builds one immutable Config from the flags, the environment and the configuration file."""
