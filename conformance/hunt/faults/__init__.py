"""The faults. Each fault is a function that returns when the fault is over, and ``registry`` lists them all."""
