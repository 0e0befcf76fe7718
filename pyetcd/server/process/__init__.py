"""Process-wide concerns: signals, resource limits, the garbage collector and the exit status."""
