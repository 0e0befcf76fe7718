"""The web UI for browsing an archive: a timeline, the keys at any point in time, and the history of each key."""
