"""The Python versions on which the wheel is tested."""

PYTHONS = ("3.11", "3.12", "3.13")
