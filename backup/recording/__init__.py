"""Follows a living cluster, writes what comes into an archive, and keeps that archive in shape."""
