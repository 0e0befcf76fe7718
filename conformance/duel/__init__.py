"""Differential testing: send the same random requests to two servers, and minimize the first difference to a script."""
