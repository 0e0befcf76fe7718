"""The faults that a test can inject, which are listed in the ``registry`` module.

Each fault is implemented as a function. The function injects the fault and blocks until the fault has ended.
"""
