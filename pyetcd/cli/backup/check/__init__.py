"""``pyetcd backup check``: proves that a backup can be restored, and that it gives back what the cluster had."""
