"""The faults. Each fault is a function that returns when the fault is over, and ``table`` lists them all."""
