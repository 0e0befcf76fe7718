"""The Python versions on which the wheel is tested."""

PYTHONS = ("3.14",)
