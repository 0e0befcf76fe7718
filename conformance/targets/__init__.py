"""The servers that cases run against, whether the suite starts them or they are already running."""
