"""Differential testing: send the same random requests to two servers, and shrink the first difference to a script."""
