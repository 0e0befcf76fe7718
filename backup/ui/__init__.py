"""The web UI for browsing an archive. It shows a timeline, the keys at any time, and the history of each key."""
