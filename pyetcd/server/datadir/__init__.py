"""Offline operations on a data directory: classify, import, restore and check."""
