# Long runs of the backup.
