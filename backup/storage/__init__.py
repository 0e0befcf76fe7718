"""Where the files of an archive are kept, and whose they are."""
