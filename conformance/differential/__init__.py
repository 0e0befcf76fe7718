"""Differential testing: send the same random requests to two servers, and compare their responses.

The requests that lead to the first difference are reduced to a short script that reproduces the difference.
"""
