"""Replicate to another cluster through its client API: the old cluster after a cutover, or a remote target.

``engine.py`` states the rules. The *origin* has the correct data, and the *destination* receives it.
"""
